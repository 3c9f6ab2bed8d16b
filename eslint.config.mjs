// Checks all JavaScript except the files that are older than this check.

import js from "@eslint/js";
import html from "eslint-plugin-html";
import globals from "globals";

const OLDER = [
  "chaos-tests/clients/{client,majordomo}.js",
  "examples/node/{acked_publisher,exchange,group_subscriber,positions,publisher,push,request}.js",
  "examples/node/{secure_subscriber,subscriber,task_worker,trader,worker}.js",
  "examples/node/failover_{dealer,publisher,push,request,subscriber,worker}.js",
];

const BROWSER = ["node/**", "examples/browser/**"];

export default [
  { ignores: ["target/", ...OLDER] },
  js.configs.recommended,
  { files: ["**/*.html"], plugins: { html } },
  { files: BROWSER, languageOptions: { globals: globals.browser } },
  { ignores: BROWSER, languageOptions: { globals: globals.node } },
];

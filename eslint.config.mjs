// Checks all JavaScript except the files that are older than this check.

import js from "@eslint/js";
import globals from "globals";

const OLDER = [
  "node/src/control/console/{detail,draw,endpoints,happened,links,main,page,rates,work}.js",
  "chaos-tests/clients/{client,majordomo}.js",
  "examples/node/{acked_publisher,exchange,group_subscriber,positions,publisher,push,request}.js",
  "examples/node/{secure_subscriber,subscriber,task_worker,trader,worker}.js",
  "examples/node/failover_{dealer,publisher,push,request,subscriber,worker}.js",
];

export default [
  { ignores: ["target/", ...OLDER] },
  js.configs.recommended,
  { files: ["node/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["node/**"], languageOptions: { globals: globals.node } },
];

// The pages by their name in the URL, apart from those of nodes and topics.
//
// A page is built from its subject, its parent element, and a function that loads its data again.
// It has a `title`, and may have `ask` and `show` for its data, and `close`.

import { ClientPage } from "./client.js";
import { MessagesPage } from "./messages.js";
import { QueuePage, ServicePage } from "./queue.js";
import { ValuesPage } from "./values.js";

export const PAGES = {
  client: ClientPage,
  messages: MessagesPage,
  queue: QueuePage,
  service: ServicePage,
  values: ValuesPage,
};

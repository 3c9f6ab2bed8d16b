// The pages by their name in the URL, apart from those of nodes and topics.
//
// A page is built from its subject, its parent element, a function that loads its data again, and its
// name. It has a `title`, and may have `ask` and `show` for its data, `findings` for those in that
// data, and `close`.

import { ClientPage } from "./client.js";
import { ListPage } from "./lists.js";
import { MessagesPage } from "./messages.js";
import { QueuePage, ServicePage } from "./queue.js";
import { ValuesPage } from "./values.js";

export const PAGES = {
  client: ClientPage,
  clients: ListPage,
  messages: MessagesPage,
  queue: QueuePage,
  queues: ListPage,
  service: ServicePage,
  services: ListPage,
  values: ValuesPage,
};

import { library as bare } from "./pg-client.js";

/** Wrappers as programs write them for logs or metrics. Each use takes the next one. */
const wrappers = [
  (client) => ({ query: client.query.bind(client) }),
  (client) => new Proxy(client, {
    get: (target, key) => (typeof target[key] === "function" ? target[key].bind(target) : target[key]),
  }),
  (client) => ({
    async query(text, values) {
      await Promise.resolve();
      const { rows, rowCount } = await client.query(text.trim(), values);
      return { rows, rowCount };
    },
  }),
];
let uses = 0;

export const library = {
  ...bare,
  borrow: (clients, use) => bare.borrow(clients, (client) => use(wrappers[uses++ % wrappers.length](client))),
};

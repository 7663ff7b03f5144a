import pg from "pg";

import { statements } from "./pg.js";

export const library = {
  ...statements,
  open: (url) => ({ url, idle: [], closed: new WeakSet() }),
  async borrow({ url, idle, closed }, use) {
    let client = idle.pop();
    while (client && closed.has(client)) client = idle.pop();
    if (!client) {
      client = new pg.Client(url).on("end", () => closed.add(client));
      await client.connect();
    }
    try {
      return await use(client);
    } finally {
      idle.push(client);
    }
  },
  refusals: {
    "joined-twice": (client, join) => join(client, client),
    "native": (client, join) => join({ native: {}, query: (text) => client.query(text) }),
    "other-driver": (_, join) => join({ query: async () => ({ rows: [], rowCount: 0 }) }),
  },
};

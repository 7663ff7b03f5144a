import { DataSource, EntitySchema } from "typeorm";

const columns = { id: { type: "text", primary: true }, bal: { type: "bigint" } };
export const Account = new EntitySchema({ name: "acct", columns });
export const dataSource = new DataSource({ type: "postgres", url: process.env.BANK_B, entities: [Account] });
await dataSource.initialize();

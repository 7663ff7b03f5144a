import { Gavel } from "@gavel-tx/client";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "@jest/globals";
import { INestApplication } from "@nestjs/common";
import { DataSource } from "typeorm";

import { start } from "./app";
import { Stock, StockService } from "./stock";

let app: INestApplication;
beforeAll(async () => (app = await start(0)));
afterAll(() => app.close());

// The tests need no coordinator, and leave no rows.
beforeEach(() => app.get(Gavel).testing.begin());
afterEach(() => app.get(Gavel).testing.rollback());

const item = "test item";
const stocks = () => app.get(DataSource).getRepository(Stock);
const left = async () => (await stocks().findOneByOrFail({ item })).quantity;
beforeEach(() => stocks().insert({ item, quantity: 10 }));

test.each([[2, 201, 8], [11, 409, 10], [-1, 400, 10]])("reserving %i answers %i and leaves %i", async (quantity, status, rest) => {
  const response = await fetch(`${await app.getUrl()}/reservations`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ item, quantity }),
  });
  expect([response.status, await left()]).toEqual([status, rest]);
});

test("reservations in one transaction roll back together", async () => {
  const both = app.get(Gavel).transaction(["stock"], async () => {
    await app.get(StockService).reserve(item, 6);
    await app.get(StockService).reserve(item, 6);
  });
  await expect(both).rejects.toThrow("out of stock");
  expect(await left()).toBe(10);
});

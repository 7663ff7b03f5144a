test("a transfer commits", require("./transfer.cjs"), 60_000);

// Jest's sandbox has its own module loader.
test("a failed start is explained", async () => {
  const { startTestCoordinator } = require("@gavel-tx/client");
  await expect(startTestCoordinator({ "bad name": process.env.ADMIN_A })).rejects.toThrow(/gavel dev exited.*NAME=URL/s);
}, 60_000);

import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "@prisma/client";

export const library = {
  open: (connectionString) => new PrismaClient({ adapter: new PrismaPg({ connectionString }) }),
  add: (tx, id, amount) => tx.acct.update({ where: { id }, data: { bal: { increment: amount } } }),
  sql: (tx, text) => tx.$executeRawUnsafe(text),
  nested: (tx, run) => tx.$transaction(run),
  // A busy machine can exceed the defaults.
  local: (prisma, run) => prisma.$transaction(run, { maxWait: 60_000, timeout: 60_000 }),
  refusals: {
    "transaction": (prisma, join) => library.local(prisma, (tx) => join(tx)),
    "other-adapter": (_, join) => {
      const adapter = Object.assign(new PrismaPg({}), { adapterName: "@prisma/adapter-mariadb" });
      return join(new PrismaClient({ adapter }));
    },
  },
};

import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "@prisma/client";
import { DriverAdapterError } from "@prisma/driver-adapter-utils";

import { classifier, without } from "./common.js";

export const library = {
  open: (connectionString, max) => new PrismaClient({ adapter: new PrismaPg({ connectionString, max }) }),
  add: (tx, id, amount) => tx.acct.update({ where: { id }, data: { bal: { increment: amount } } }),
  sql: (tx, text) => tx.$executeRawUnsafe(text),
  nested: (tx, run) => tx.$transaction(run),
  // A busy machine can exceed the defaults.
  local: (prisma, run) => prisma.$transaction(run, { maxWait: 60_000, timeout: 60_000 }),
  // Prisma does not convert the error of a COMMIT to a PrismaClientKnownRequestError.
  classify: classifier(DriverAdapterError, ({ cause }) => cause.kind === "UniqueConstraintViolation"),
  refusals: {
    "too-old": without("_engineConfig"),
    "transaction": (prisma, join) => library.local(prisma, (tx) => join(tx)),
    "other-adapter": (_, join) => {
      const adapter = Object.assign(new PrismaPg({}), { adapterName: "@prisma/adapter-mariadb" });
      return join(new PrismaClient({ adapter }));
    },
  },
};

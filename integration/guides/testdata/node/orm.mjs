import { Gavel } from "@gavel-tx/client";
import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "@prisma/client";

import { Account, dataSource } from "./typeorm.mjs";

const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: process.env.BANK_A }) });
// {{typescript-applications.md: prisma.acct.update}}
process.exit();

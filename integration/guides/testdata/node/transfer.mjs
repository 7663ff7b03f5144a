import { poolA, poolB } from "./pools.cjs";
// {{typescript.md: import { Gavel }}

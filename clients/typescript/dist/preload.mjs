// This is a separate module, because the statements of index.mts would run after it has loaded the CommonJS build.
import * as modules from "node:module";
import { loadInBundle } from "./bundle.js";
loadInBundle(modules);

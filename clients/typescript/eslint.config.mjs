import { defineConfig } from "eslint/config";
import typescript from "typescript-eslint";

// The layers of src, from the bottom up. A layer imports only itself, lower layers and the modules of Node.js.
const layers = ["base", "transport", "core"];
// Each kind of database lies on those layers. Of the libraries, only the file of its driver may import it.
const drivers = { postgres: "pg", mysql: "mysql2" };

function restrictImports(files, allowed, pathToSrc) {
  const permitted = ["node:", ...allowed.map((layer) => `${pathToSrc}${layer}/`)].join("|").replaceAll(".", "\\.");
  const patterns = [{ regex: `^(?!${permitted}|\\./\\w)`, message: `This file may import only ${allowed.join(", ")} and node:*.` }];
  return { files: [files], rules: { "no-restricted-imports": ["error", { patterns }] } };
}

export default defineConfig(
  { ignores: ["dist/"] },
  {
    files: ["src/**/*.{ts,mts}"],
    extends: [typescript.configs.strictTypeChecked, typescript.configs.stylisticTypeChecked],
    languageOptions: { parserOptions: { projectService: true } },
    rules: {
      "@typescript-eslint/no-confusing-void-expression": ["error", { ignoreArrowShorthand: true }],
      "@typescript-eslint/unified-signatures": ["error", { ignoreDifferentlyNamedParameters: true }],
    },
  },
  layers.map((layer, i) => restrictImports(`src/${layer}/**/*.ts`, layers.slice(0, i + 1), "../")),
  restrictImports("src/libraries/*.ts", layers, "../"),
  Object.entries(drivers).flatMap(([kind, driver]) =>
    [`src/${kind}/*.ts`, `src/libraries/${driver}.ts`].map((files) => restrictImports(files, [...layers, kind], "../"))),
  restrictImports("src/libraries/http/*.ts", layers, "../../"),
  { files: ["driver/**/*.{js,ts}", "test/**/*.mjs"], extends: [typescript.configs.strict] },
);

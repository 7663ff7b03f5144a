import "./preload.mjs";
export * from "./index.js";

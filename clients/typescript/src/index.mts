// The ES module only re-exports the CommonJS build, so a program that loads both has one state and one set of classes.
import "./preload.mjs";

export * from "./index.js";

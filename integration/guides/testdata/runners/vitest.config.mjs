export default { test: { globals: true, globalSetup: "./coordinator.mjs", minWorkers: 2, maxWorkers: 2 } };

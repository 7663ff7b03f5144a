module.exports = () => globalThis.coordinator.stop();

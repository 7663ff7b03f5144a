require("./suite.cjs");

// Reserves stock in the transaction of the calling service. The database has the table of schema.sql.
//
//     npm ci && npm run build
//     DATABASE_URL=postgres://… npm test
//     DATABASE_URL=postgres://… GAVEL_URL=http://127.0.0.1:7441 PORT=3000 npm start
import { start } from "./app";

void start(process.env.PORT ?? 3000).then(async (app) => {
  app.enableShutdownHooks();
  console.log(`listening ${await app.getUrl()}`);
});

import { connect, Gavel } from "@gavel-tx/client";
import { INestApplication, Module, OnApplicationShutdown } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { DataSource } from "typeorm";

import { ReservationsController, Stock, StockService } from "./stock";

@Module({
  controllers: [ReservationsController],
  providers: [
    StockService,
    {
      provide: DataSource,
      useFactory: () => new DataSource({ type: "postgres", url: process.env.DATABASE_URL, entities: [Stock] }).initialize(),
    },
    {
      provide: Gavel,
      inject: [DataSource],
      useFactory: (stock: DataSource) => connect({ stock }),
    },
  ],
})
class AppModule implements OnApplicationShutdown {
  constructor(private readonly gavel: Gavel, private readonly database: DataSource) {}

  async onApplicationShutdown(): Promise<void> {
    this.gavel.close();
    await this.database.destroy();
  }
}

export async function start(port: number | string): Promise<INestApplication> {
  const app = await NestFactory.create(AppModule, { logger: ["warn", "error"] });
  app.use(app.get(Gavel).middleware());
  await app.listen(port, "127.0.0.1");
  return app;
}

import { Gavel } from "@gavel-tx/client";
import { BadRequestException, Body, ConflictException, Controller, Injectable, Post } from "@nestjs/common";
import { Column, DataSource, Entity, PrimaryColumn } from "typeorm";

@Entity("stock")
export class Stock {
  @PrimaryColumn("text") item!: string;
  @Column("integer") quantity!: number;
}

@Injectable()
export class StockService {
  constructor(private readonly gavel: Gavel, private readonly database: DataSource) {}

  /** Returns the remaining quantity. The transaction joins the caller's transaction, if the request has one. */
  reserve(item: string, quantity: number): Promise<number> {
    const stocks = this.database.getRepository(Stock);
    return this.gavel.transaction(["stock"], async () => {
      const stock = await stocks.findOne({ where: { item }, lock: { mode: "pessimistic_write" } });
      if (!stock || stock.quantity < quantity) throw new ConflictException(`${item} is out of stock`);
      stock.quantity -= quantity;
      await stocks.save(stock);
      return stock.quantity;
    });
  }
}

@Controller("reservations")
export class ReservationsController {
  constructor(private readonly stock: StockService) {}

  @Post()
  async create(@Body("item") item: string, @Body("quantity") quantity: number): Promise<{ left: number }> {
    if (typeof item !== "string" || !Number.isInteger(quantity) || quantity < 1) {
      throw new BadRequestException("a reservation needs an item and a positive quantity");
    }
    return { left: await this.stock.reserve(item, quantity) };
  }
}

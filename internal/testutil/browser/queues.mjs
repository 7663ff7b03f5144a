// Looks at locks and messages on a phone and on a desk, and drops a dead message on the phone.
export async function dropMessage({ open, base, check }) {
  let page;
  for (const [colorScheme, width] of [["dark", 1280], ["light", 390]]) {
    await page?.context().close();
    page = await open({ colorScheme, viewport: { width, height: 800 } });
    page.setDefaultTimeout(60_000);
    const follow = async (name, words) => {
      await page.getByRole("link", { name }).first().click();
      await page.getByText(words).first().waitFor();
      await check(page, `${width} pixels wide`);
    };
    await page.goto(base + "/console/audit");
    await follow("Locks", "has waited for");
    await follow("Messages", "4 dead");
    await follow(/Retry.* message 1$/, "only this one");
  }
  await page.getByRole("link", { name: "Cancel" }).click();
  await page.getByRole("link", { name: /Drop.* message 1$/ }).click();
  await page.fill("[name=reason]", "a test order");
  await page.getByRole("button", { name: "Drop the message" }).click();
  await page.getByRole("link", { name: "Back to the messages" }).waitFor();
  await check(page, "after the act");
  await page.getByRole("link", { name: "Back to the messages" }).click();
  await page.getByText("3 dead").waitFor();
}

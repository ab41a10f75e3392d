// node steering.mjs BASE_URL NAME
//
// Acknowledges the open incident, adds a note, mutes it, tunes its pages, allows requests and scales its workload. It expects the answers of
// the fake agent in dashboard/server/tests. PICKET_PICTURES and NAME are as in pages.mjs.
import { CheckFailed, confirm, run, until } from "./browser.mjs";
import { inspect, isLoaded, show } from "./looks.mjs";

const [base, name] = process.argv.slice(2);
await run(async (page) => {
  const problems = [];
  const [main, dialog] = [page.locator("main"), page.locator("dialog[open]")];
  const button = (label) => main.getByRole("button", { name: label, exact: true });
  const look = async (title, place, text) => {
    await place.getByText(text).first().waitFor();
    problems.push(...(await inspect(page, name, title)));
  };
  await page.goto(base, { waitUntil: "load" });
  await until("the page to start", () => isLoaded(page));
  const { id, service } = await until("an incident", () => page.evaluate(async () => (await (await fetch("/api/incidents")).json()).items[0]));

  await show(page, `/incidents/${id}`);
  await button("Acknowledge").click();
  await main.getByText("Acknowledged by").waitFor();
  await button("Add a note…").click();
  await dialog.getByLabel("Note", { exact: true }).fill(`<img src=x>\n${"long".repeat(40)}`);
  await confirm(page);
  await main.getByText("<img src=x>").waitFor();
  await button("Mute…").click();
  await dialog.getByLabel("Reason").fill("We know");
  await confirm(page);
  await look("muted", main, "Muted until");
  await button("This page was not needed…").click();
  await look("not-needed", dialog, "paged, and would not");
  await confirm(page);
  await button("Take back").waitFor();
  await button("Page me for this…").click();
  await dialog.getByText("Take back the setting").waitFor();
  await page.keyboard.press("Escape");

  if (await button("Restart…").isEnabled()) problems.push("Restart is offered while requests are off");
  await button("Allow requests…").click();
  await confirm(page);
  await button("Roll back…").click();
  await look("refusal", dialog, "Picket refuses");
  if (await dialog.locator("#confirm").count()) problems.push("a refused request can be confirmed");
  await page.keyboard.press("Escape");
  await button("Scale…").click();
  await dialog.getByLabel("Replicas").fill("5");
  await dialog.locator("#confirm").click();
  await dialog.locator(".diff .after", { hasText: "5" }).waitFor();
  await look("review", dialog, "its pods are idle");
  if (await dialog.getByLabel("Reason").inputValue()) problems.push("the reason begins with the number of replicas");
  await confirm(page);
  await main.getByText("Requested by").waitFor();

  await show(page, `/services?${new URLSearchParams({ cluster: service.split("/")[0], service })}`);
  await look("service", main, "Requested by");
  await show(page, "/mutes");
  await look("mutes", main, "We know");
  await button("Unmute").click();
  await main.getByText("Nothing is muted").waitFor();
  await button("Take back").click();
  await main.getByText("No workload has one").waitFor();
  if (problems.length > 0) throw new CheckFailed(`\n${problems.join("\n")}`);
});

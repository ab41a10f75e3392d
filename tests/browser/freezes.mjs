// node freezes.mjs BASE_URL NAME
//
// Freezes the namespace of a waiting repair, inspects the pages that show it, and ends the freeze. Then previews limits for
// that namespace, in a policy that must come from a file. Telemetry must be late, so that the header holds two warnings.
// PICKET_PICTURES and NAME are as in pages.mjs.
import { CheckFailed, confirm, run, until } from "./browser.mjs";
import { inspect, isLoaded, show } from "./looks.mjs";

const [base, name] = process.argv.slice(2);
await run(async (page) => {
  const problems = [];
  const button = (label) => page.locator("main").getByRole("button", { name: label, exact: true });
  const look = async (title) => {
    problems.push(...(await inspect(page, name, title)));
  };
  await page.goto(base, { waitUntil: "load" });
  await until("the page to start", () => isLoaded(page));
  await page.locator("header").getByRole("link", { name: "Telemetry of east late by" }).waitFor();
  const [{ id, service }] = (await page.evaluate(async () => (await fetch("/api/approvals")).json())).entries;
  const [cluster, namespace] = service.split("/");

  await show(page, "/freezes");
  await button("Add a freeze").click();
  await page.getByLabel("Namespaces").fill(`${namespace}*, misspelt`);
  await page.getByLabel("Reason").fill("Stocktaking");
  await page.getByText("matches nothing here").waitFor();
  await look("form");
  await button("Add…").click();
  await confirm(page);
  await page.locator("header").getByRole("link", { name: "1 freeze" }).waitFor();

  for (const [title, path, text] of [
    ["first-page", "/", "Cannot be approved now"],
    ["clusters", "/clusters", "1 freeze"],
    ["service", `/services?${new URLSearchParams({ cluster, namespace, service })}`, "Stocktaking"],
    ["list", "/freezes", "Stocktaking"],
  ]) {
    await show(page, path);
    await page.locator("main").getByText(text).first().waitFor();
    if (await button("Approve").count()) problems.push(`${title} offers Approve during a freeze`);
    await look(title);
  }
  await button("End…").click();
  await confirm(page);
  await show(page, `/actions/${id}`);
  await button("Approve").waitFor();

  await show(page, "/agents/sre/policy");
  await button("Add a place").click();
  const place = page.locator(".entry");
  await place.getByLabel("Namespaces").fill(namespace);
  await place.getByLabel("Actions per hour").fill("1");
  await page.getByText("At most 1 actions").waitFor();
  await place.getByText(`${cluster}/${namespace}`).waitFor();
  await button("Preview").click();
  await page.locator(".preview").waitFor();
  if (await button("Save…").count()) problems.push("a policy from a file can be saved");
  await look("policy");
  if (problems.length > 0) throw new CheckFailed(`\n${problems.join("\n")}`);
});

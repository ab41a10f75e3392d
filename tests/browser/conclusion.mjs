// node conclusion.mjs BASE_URL NAME
//
// Reads a model's warning against act-1, marks its conclusion about inc-1, and approves after a late warning.
// PICKET_PICTURES and NAME are as in pages.mjs.
import { CheckFailed, confirm, run, until } from "./browser.mjs";
import { inspect, isLoaded, show } from "./looks.mjs";

const [base, name] = process.argv.slice(2);
await run(async (page) => {
  const problems = [];
  const main = page.locator("main");
  const button = (label) => main.getByRole("button", { name: label, exact: true });
  await page.goto(base, { waitUntil: "load" });
  await until("the page to start", () => isLoaded(page));

  for (const [title, path] of [["overview", "/"], ["approvals", "/approvals"], ["action", "/actions/act-1"], ["incident", "/incidents/inc-1"]]) {
    await show(page, path);
    const warning = main.getByText("will do harm");
    await warning.waitFor();
    await main.locator(".advice").getByText("The cache <b>leaks</b>.").first().waitFor();
    const [above, below] = [await warning.boundingBox(), await button("Approve").boundingBox()];
    if (above.y + above.height > below.y) problems.push(`${title}: the warning is not above Approve`);
    problems.push(...(await inspect(page, name, title)));
  }
  await button("Approve").click();
  await page.locator("dialog[open]").getByText("will do harm").waitFor();
  await page.keyboard.press("Escape");

  await main.getByText("The model suggests this command").waitFor();
  if (await main.getByText("Step 2, cited").isVisible()) problems.push("the steps are not folded away");
  for (const word of ["right", "wrong"]) {
    await button(`Mark ${word}`).click();
    await main.getByText(`marked it ${word}`).waitFor();
  }
  await show(page, "/agents");
  await main.getByRole("row", { name: /scripted.*1.*0.*1/ }).waitFor();
  problems.push(...(await inspect(page, name, "agents")));

  // The page shows the action as it was before the warning.
  await page.route("**/api/entries/act-1", async (route) => {
    const entry = await (await route.fetch()).json();
    const advice = { note: "No conclusion from scripted: the model has not finished." };
    await route.fulfill({ json: { ...entry, advice, version: entry.version.split("!")[0] } });
  });
  await show(page, "/actions/act-1");
  await button("Approve").click();
  const dialog = page.locator("dialog[open]");
  await dialog.getByText("the model has not finished").waitFor();
  await page.unrouteAll({ behavior: "wait" });
  await dialog.locator("#confirm").click();
  await dialog.getByText("will do harm").waitFor();
  await dialog.getByRole("button", { name: "Approve anyway" }).waitFor();
  await confirm(page);

  // This request never gets an answer.
  await page.route("**/api/overview*", () => {});
  await page.goto(base, { waitUntil: "load" });
  await main.locator(".panel", { hasText: "Open incidents" }).getByText("Unknown, because").waitFor();
  if (problems.length > 0) throw new CheckFailed(`\n${problems.join("\n")}`);
});

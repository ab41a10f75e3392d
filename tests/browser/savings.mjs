// node savings.mjs BASE_URL NAME
//
// An admin reads every node and blocker. A team's operator dismisses a saving in euros, and the admin takes that back. It
// expects the users and findings of dashboard/server/tests/server/browser/whole_lists.rs. PICKET_PICTURES and NAME are as in pages.mjs.
import assert from "node:assert/strict";
import { confirm, run, until } from "./browser.mjs";
import { inspect, isLoaded, show } from "./looks.mjs";

const [base, name] = process.argv.slice(2);
await run(async (page, context) => {
  const [main, dialog] = [page.locator("main"), page.locator("dialog[open]")];
  const [button, link] = ["button", "link"].map((role) => (label) => main.getByRole(role, { name: label }));
  const look = async (title) => {
    assert.deepEqual(await inspect(page, name, title), []);
    await page.setViewportSize({ width: 1280, height: 900 });
  };
  const signIn = async (user, path) => {
    await context.addCookies([{ name: "session", value: user, url: base }]);
    await page.goto(new URL(path, base).href, { waitUntil: "load" });
    await until("the page to start", () => isLoaded(page));
  };

  await signIn("admin", "/savings?namespace=shop");
  await main.getByText("Now", { exact: true }).click();
  await main.getByText("node-59, node-60").waitFor();
  await main.getByText("What keeps further nodes").click();
  await main.getByText("bare-5").waitFor();
  await look("nodes");
  await show(page, "/findings");
  await link("Privileged").waitFor();
  assert.doesNotMatch(await main.innerText(), /spare-nodes|over-requested/);

  await signIn("clerk", "/findings?check=privileged");
  await link("Show all 60").waitFor();
  assert.equal(await button("Accept").count(), 0, "the button covers hidden rows");
  await link("Show all 60").click();
  await button("Accept these 60…").click();
  assert.equal(await dialog.getByRole("listitem").count(), 60);
  await dialog.getByRole("button", { name: "Cancel" }).click();
  await show(page, "/savings");
  await link("Review").waitFor();
  assert.doesNotMatch(await main.textContent(), /node-1|bare-1/);
  await link("Review").click();
  await button("Copy the command").waitFor();
  assert.equal(await main.locator("h1").innerText(), "Savings");
  await look("review");
  await button("Dismiss web…").click();
  await dialog.getByLabel("Reason").fill("The sale begins soon");
  await confirm(page);
  await button("Take back…").waitFor();

  await signIn("admin", "/savings");
  await link("Dismissed").click();
  await main.getByText("The sale begins soon").waitFor();
  await look("dismissed");
  await button("Take back…").click();
  await confirm(page);

  await signIn("clerk", "/savings");
  await main.locator("td", { hasText: "70 EUR" }).waitFor();
  await show(page, "/");
  await main.getByText("Found 70 EUR a month").waitFor();
});

// node sessions.mjs BASE_URL
//
// Signs in at the identity provider, begins a draft, and waits until the session of one minute has expired. Then signs in
// again and finds the draft. It expects `ada` to be the only admin.
import assert from "node:assert/strict";
import { run } from "./browser.mjs";

const [base] = process.argv.slice(2);
const DRAFT = "// Not on Fridays";
let hasSignedIn = false;
async function check(page) {
  const [rules, dialog] = [page.getByLabel("Cedar rules"), page.locator("dialog[open]")];
  await page.goto(`${base}/agents/sre/policy`);
  await page.click("button#provider");
  await page.fill("input[name=login]", "ada");
  await page.click("button[type=submit]");
  await rules.fill(DRAFT);
  hasSignedIn = true;
  const [{ name, value }] = (await page.context().cookies(base)).filter((cookie) => cookie.name === "picket_session");

  // The open page notices by itself, and the server refuses even a cookie that the browser has kept.
  await page.waitForURL("**/auth/sign-in?next=*", { timeout: 120_000 });
  assert.equal((await fetch(`${base}/api/me`, { headers: { cookie: `${name}=${value}` } })).status, 401);
  await page.click("button#provider");
  await page.waitForURL("**/agents/sre/policy");
  assert.equal(await rules.inputValue(), DRAFT);

  await page.getByRole("link", { name: "Access", exact: true }).click();
  await page.getByRole("button", { name: "Need two…" }).first().click();
  await dialog.locator("#confirm").click();
  await dialog.getByText("No other admin could confirm").waitFor();
}
await run(check, () => !hasSignedIn);

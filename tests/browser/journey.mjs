// node journey.mjs BASE_URL LOGIN ENTRY_ID
//
// Signs in at the identity provider, reads the incident whose action ENTRY_ID waits for approval, approves the action,
// undoes it, judges the diagnosis, confirms a post-mortem and finds it, tightens the FinOps policy after a preview, and presses STOP.
import { CheckFailed, confirm, run, until } from "./browser.mjs";

const [base, login, entry] = process.argv.slice(2);
/** An action waits for the agent's second look, the actuator and the observer. */
const ACTION_MS = 120_000;

const button = (page, name) => page.locator("main").getByRole("button", { name, exact: true });
const link = (page, name) => page.getByRole("link", { name, exact: true });

async function signIn(page) {
  await page.goto(`${base}/approvals`);
  await page.click("button#provider");
  await page.fill("input[name=login]", login);
  await page.click("button[type=submit]");
  await page.waitForURL("**/approvals");
  await page.locator(".account", { hasText: login }).waitFor();
}

async function readIncident(page) {
  const approval = page.locator(`[data-row="${entry}"]`);
  await approval.locator(".diff .after").first().waitFor();
  await approval.getByText("expires in").waitFor();
  await approval.getByRole("link", { name: "Evidence" }).click();
  await page.locator("h1.sentence:not(:empty)").waitFor();
  await page.locator(".chart path.value[d*=L]").first().waitFor({ state: "attached", timeout: ACTION_MS });
  await page.locator(".plot").first().hover();
  await page.locator(".plot .reading").waitFor();
  await page.locator(".graph .halo").first().waitFor();
  await page.getByText("limits allow it").click();
  await page.locator(".rules li").first().waitFor();
}

async function approveAndUndo(page) {
  const action = page.locator(`[data-row="${entry}"]`);
  await action.focus();
  await page.keyboard.press("a");
  await page.locator("dialog[open] .diff .after").first().waitFor();
  await confirm(page);

  const undo = action.getByRole("button", { name: "Undo", exact: true });
  // Rows keep still under the pointer, so it rests elsewhere while the test waits for them.
  const rest = async () => {
    await page.mouse.move(0, 0);
    await page.focus("main");
  };
  await rest();
  await undo.waitFor({ timeout: ACTION_MS });
  await undo.click();
  await confirm(page);
  await rest();
  await action.locator("[data-state=rolled_back]").waitFor({ timeout: ACTION_MS });
}

async function judge(page) {
  await button(page, "Right").click();
  await page.locator(".judged", { hasText: login }).waitFor();
}

async function confirmAndFindPostMortem(page) {
  await button(page, "Edit and confirm").click();
  const editor = page.getByLabel("Markdown");
  await editor.fill(`${await editor.inputValue()}A zeppelin sale filled the cache.`);
  await button(page, "Confirm…").click();
  await confirm(page);
  await page.getByText("confirmed it at").waitFor();
  await editor.waitFor({ state: "detached" });
  await page.getByLabel("Search or ask").fill("was there a zeppelin?");
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "sale filled the cache" }).first().waitFor();
}

async function tightenPolicy(page) {
  await page.click("[data-agent=finops]");
  await link(page, "Policy").click();
  const rules = page.getByLabel("Cedar rules");
  await rules.waitFor();
  const before = await rules.inputValue();
  await rules.fill("forbid (principal,");
  await page.locator("fieldset [role=alert]").waitFor();
  if (await button(page, "Preview").count()) throw new CheckFailed("rules with an error can be previewed and saved");
  await rules.fill(before);

  await page.getByLabel("Minimum confidence (%)").fill("50");
  await page.locator("fieldset [role=alert]", { hasText: "to 100." }).waitFor();
  await page.getByLabel("Minimum confidence (%)").fill("");

  // The draft outlasts a reload.
  await page.getByLabel("Actions per hour").fill("1");
  await page.getByText("Stricter", { exact: true }).waitFor();
  await page.reload();
  await button(page, "Preview").click();
  await page.locator(".preview", { hasText: "14 days" }).waitFor();
  await button(page, "Save…").click();
  await page.getByLabel("Comment").fill("One saving an hour is enough");
  await confirm(page);
  await link(page, "Versions").click();
  await page.locator("[data-row]", { hasText: "One saving an hour is enough" }).filter({ hasText: login }).waitFor();
}

async function stop(page) {
  await page.click(".stop button");
  await confirm(page);
  await page.locator("#stop-state[data-stop=set]", { hasText: login }).waitFor();
}

async function findOwnRecords(page) {
  await link(page, "Audit").click();
  await page.getByLabel("Search", { exact: true }).fill(login);
  await until("five audit records of the user", async () => (await page.locator("td[data-label=Who]", { hasText: login }).count()) >= 5);
  await link(page, "Verify").click();
  await page.locator("p.mark.passed").waitFor();
}

if (!entry) {
  console.error("usage: node journey.mjs BASE_URL LOGIN ENTRY_ID");
  process.exit(2);
}
let current = signIn;
async function journey(page) {
  for (current of [signIn, readIncident, approveAndUndo, judge, confirmAndFindPostMortem, tightenPolicy, stop, findOwnRecords]) {
    console.log(current.name);
    await current(page);
  }
}
// On a busy machine, Chromium has crashed during the redirects of the sign-in, which change nothing.
await run(journey, () => current === signIn);

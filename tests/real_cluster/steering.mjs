// node steering.mjs BASE_URL USER INCIDENT_TO_REPAIR INCIDENT_TO_MUTE DURATION < PASSWORD
//
// Signs in, acknowledges an incident and requests a restart, mutes another incident, and waits for the restart's grade.
import { readFileSync } from "node:fs";
import { confirm, run } from "../browser/browser.mjs";

const [base, user, toRepair, toMute, duration] = process.argv.slice(2);
/** The observer watches an action for ten minutes at most. */
const GRADE_MS = 660_000;

await run(async (page) => {
  const open = (id) => page.goto(`${base}/incidents/${encodeURIComponent(id)}`);
  const press = (name) => page.locator("main").getByRole("button", { name, exact: true }).click();
  const see = (text) => page.getByText(text).first().waitFor();
  const dialog = page.locator("dialog[open]");

  await open(toRepair);
  await page.fill("input[name=name]", user);
  await page.fill("input[name=password]", readFileSync(0, "utf8"));
  await page.click("button#local");
  await press("Acknowledge");
  await see("Acknowledged by");
  await press("Restart…");
  // The cost comes from the agent, before the request is sent.
  await dialog.getByText("This erases").first().waitFor();
  await dialog.getByLabel("Reason").fill("a stale lock file");
  await confirm(page);

  await open(toMute);
  await press("Mute…");
  await dialog.getByLabel("Reason").fill("the image is being built");
  await dialog.getByLabel("Duration").fill(duration);
  await confirm(page);
  await see("Muted until");

  // Rows keep still under the pointer.
  await page.mouse.move(0, 0);
  await open(toRepair);
  await see("Requested by");
  await page.locator("[data-state=settled]").first().waitFor({ timeout: GRADE_MS });
});

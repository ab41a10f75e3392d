// node steering.mjs BASE_URL USER INCIDENT_TO_REPAIR INCIDENT_TO_MUTE DURATION < PASSWORD
//
// Signs in, acknowledges an incident and requests a restart, mutes another incident, and waits for the restart's grade.
import { confirm, run } from "../browser/browser.mjs";
import { GRADE_MS, signIn } from "./person.mjs";

const [base, user, toRepair, toMute, duration] = process.argv.slice(2);

await run(async (page) => {
  const { open, press, see, dialog } = await signIn(page, base, user, toRepair);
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

// node request.mjs BASE_URL USER INCIDENT < PASSWORD
//
// Acknowledges an incident, requests a restart, and waits for its grade.
import { confirm, run } from "../browser/browser.mjs";
import { GRADE_MS, signIn } from "./person.mjs";

await run(async (page) => {
  const { press, see, dialog } = await signIn(page);
  await press("Acknowledge");
  await see("Acknowledged by");
  await press("Restart…");
  // The cost comes from the agent, before the request is sent.
  await dialog.getByText("This erases").first().waitFor();
  await dialog.getByLabel("Reason").fill("a stale lock file");
  await confirm(page);
  await see("Requested by");
  await page.locator("main [data-state=settled]").first().waitFor({ timeout: GRADE_MS });
});

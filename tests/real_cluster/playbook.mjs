// node playbook.mjs BASE_URL ADMIN INCIDENT < PASSWORD
//
// Requests a restart, saves the drafted playbook with a short wait and one run a day, and gives it a standing approval.
import { confirm, run } from "../browser/browser.mjs";
import { GRADE_MS, signIn } from "./person.mjs";

await run(async (page) => {
  const { press, see, dialog } = await signIn(page);
  await press("Restart…");
  await dialog.getByLabel("Reason").fill("it has stalled again");
  await confirm(page);

  await press("Do this next time", GRADE_MS);
  await page.getByLabel("Has lasted").fill("5s");
  await page.getByLabel("Runs, at most").fill("1");
  await press("Preview");
  await press("Save…");
  await dialog.getByLabel("Comment").fill("the worker stalls every week");
  await confirm(page);

  await page.getByRole("link", { name: "Playbooks", exact: true }).click();
  // Rows keep still under the pointer.
  await page.mouse.move(0, 0);
  await press("Give a standing approval…");
  await confirm(page);
  await see("Runs unattended");
});

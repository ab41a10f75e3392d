// node mute.mjs BASE_URL USER INCIDENT DURATION < PASSWORD
import { confirm, run } from "../browser/browser.mjs";
import { signIn } from "./person.mjs";

await run(async (page) => {
  const { press, see, dialog } = await signIn(page);
  await press("Mute…");
  await dialog.getByLabel("Reason").fill("the image is being built");
  await dialog.getByLabel("Duration").fill(process.argv[5]);
  await confirm(page);
  await see("Muted until");
});

// node model.mjs BASE_URL ADMIN ENTRY PICTURE_PREFIX [WARNING] < PASSWORD
//
// Keeps pictures of an action's card and of its incident. Finds the warning above Approve, or without one, approves.
import { CheckFailed, run } from "../browser/browser.mjs";
import { approveSuggestion, signIn } from "./person.mjs";

const [entry, prefix, warning] = process.argv.slice(4);
await run(async (page) => {
  const { see, password } = await signIn(page, "/approvals");
  const card = page.locator(`main section[data-row="${entry}"]`);
  const checkCard = async () => {
    const approve = card.getByRole("button", { name: "Approve", exact: true });
    await approve.waitFor();
    if (!warning) return;
    const [above, below] = [await card.getByText(warning).boundingBox(), await approve.boundingBox()];
    if (above.y + above.height > below.y) throw new CheckFailed(`the warning is not above Approve in ${page.url()}`);
  };

  await card.locator(".advice").getByText("Cause", { exact: true }).waitFor();
  await card.screenshot({ path: `${prefix}-card.png` });
  await checkCard();
  await card.getByRole("link", { name: "Evidence" }).click();
  await see("The model's conclusion");
  await page.screenshot({ path: `${prefix}-incident.png`, fullPage: true });
  await checkCard();
  if (!warning) {
    await page.goBack();
    await approveSuggestion(page, card, password);
  }
});

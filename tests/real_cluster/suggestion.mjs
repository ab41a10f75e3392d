// node suggestion.mjs BASE_URL ADMIN /approvals|/agents < PASSWORD
//
// Approves the waiting suggestion, or resumes its suspended owner.
import { confirm, run } from "../browser/browser.mjs";
import { approveSuggestion, signIn } from "./person.mjs";

await run(async (page) => {
  const path = process.argv[4];
  const { press, see, password } = await signIn(page, path);
  if (path === "/agents") {
    await see("because a suggestion did harm");
    await press("Resume…");
    return confirm(page);
  }
  await approveSuggestion(page, page.locator("main"), password);
});

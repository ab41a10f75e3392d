// What the browser's scripts on real pods share.
import { readFileSync } from "node:fs";

/** The observer needs one quiet minute for these grades. */
export const GRADE_MS = 240_000;

/** Opens `path`, or else the incident of the arguments, signs in with the password from standard input, and returns what a person does on the pages. */
export async function signIn(page, path) {
  const [base, user, incident] = process.argv.slice(2);
  // The browser gets only the CPU that the node leaves.
  page.setDefaultTimeout(60_000);
  await page.goto(base + (path ?? `/incidents/${encodeURIComponent(incident)}`), { waitUntil: "commit" });
  await page.fill("input[name=name]", user);
  const password = readFileSync(0, "utf8");
  await page.fill("input[name=password]", password);
  await page.click("button#local");
  const main = page.locator("main");
  return {
    press: (name, timeout) => main.getByRole("button", { name, exact: true }).click({ timeout }),
    see: (text) => main.getByText(text).first().waitFor(),
    dialog: page.locator("dialog[open]"),
    password,
  };
}

/** Approves the suggestion in `place` on the page Approvals, which asks for the password again. */
export async function approveSuggestion(page, place, password) {
  await place.getByText("The model says (unchecked)").first().waitFor();
  await place.getByRole("button", { name: "Approve", exact: true }).click();
  await page.click("dialog[open] #confirm");
  await page.fill("input[name=password]", password);
  await page.click("button#local");
  await page.waitForURL("**/approvals");
}

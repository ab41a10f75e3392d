// What the browser's scripts on real pods share.
import { readFileSync } from "node:fs";

/** The observer watches an action for ten minutes at most. */
export const GRADE_MS = 660_000;

/** Opens an incident, signs in with the password from standard input, and returns what a person does on the pages. */
export async function signIn(page, base, user, incident) {
  const open = (id) => page.goto(`${base}/incidents/${encodeURIComponent(id)}`);
  await open(incident);
  await page.fill("input[name=name]", user);
  await page.fill("input[name=password]", readFileSync(0, "utf8"));
  await page.click("button#local");
  return {
    open,
    press: (name, timeout) => page.locator("main").getByRole("button", { name, exact: true }).click({ timeout }),
    see: (text) => page.getByText(text).first().waitFor(),
    dialog: page.locator("dialog[open]"),
  };
}

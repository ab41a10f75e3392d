// node teams.mjs BASE_URL NAME
//
// Inspects the pages as a team's operator sees them. An admin then saves a drafted playbook and opens the dialog for a standing
// approval. It expects the users and records of dashboard/server/tests/server/browser.rs. PICKET_PICTURES and NAME are as in pages.mjs.
import { CheckFailed, confirm, run, until } from "./browser.mjs";
import { inspect, isLoaded, show } from "./looks.mjs";

const [base, name] = process.argv.slice(2);
await run(async (page, context) => {
  const problems = [];
  const [main, dialog] = [page.locator("main"), page.locator("dialog[open]")];
  const button = (label) => main.getByRole("button", { name: label, exact: true });
  const look = async (title, place, text) => {
    await place.getByText(text).first().waitFor();
    problems.push(...(await inspect(page, name, title)));
  };
  const signIn = async (user) => {
    await context.addCookies([{ name: "session", value: user, url: base }]);
    await page.goto(base, { waitUntil: "load" });
    await until("the page to start", () => isLoaded(page));
  };

  await signIn("clerk");
  await until("the last incident", () => page.evaluate(async () => (await (await fetch("/api/incidents")).text()).includes("inc-9")));
  for (const [title, path, text] of [
    ["checklist", "/?setup=open", "Ask an admin"],
    ["own-policy", "/agents/sre/policy", "concerns your role"],
    ["own-service", "/services?cluster=east&service=east/shop/worker", "the backup"],
    ["shared-incident", "/incidents/inc-9", "Ask the team of that workload"],
    ["blocked-repair", "/incidents/inc-2", "The repair is not offered"],
    ["propose-again", "/incidents/inc-3", "Propose again"],
    ["helped", "/incidents/inc-7", "Do this next time"],
  ]) {
    await show(page, path);
    await look(title, main, text);
  }
  await button("Do this next time").click();
  await look("draft-yaml", dialog, "Stalled");

  await signIn("admin");
  await show(page, "/approvals");
  await look("pull-request", main, "Open the pull request");
  await show(page, "/incidents/inc-7");
  await button("Do this next time").click();
  await look("editor-rows", main, "Picket offers the repair of the playbook");
  await button("Preview").click();
  await button("Save…").click();
  await dialog.getByLabel("Comment").fill("It stalls every week");
  await confirm(page);

  await show(page, "/agents/sre/playbooks");
  await look("playbooks", main, "Suspended");
  await button("Give a standing approval…").first().click();
  await look("standing-approval", dialog, "It cannot run unattended now");
  if (problems.length > 0) throw new CheckFailed(`\n${problems.join("\n")}`);
});

// node decisions.mjs BASE_URL NAME
//
// The operator Ana and the admin Ben decide about the same actions and agents, each in a tab. It expects the state of
// `for_two_people` in dashboard/server/tests/server/fake/ledger.rs. PICKET_PICTURES and NAME are as in pages.mjs.
import { CheckFailed, confirm, run, until } from "./browser.mjs";
import { inspect, isLoaded, show } from "./looks.mjs";

const [base, name] = process.argv.slice(2);
const button = (page, label) => page.locator("main").getByRole("button", { name: label, exact: true });
const sees = (page, text) => page.getByText(text).first().waitFor();

async function press(page, label, reason) {
  await button(page, label).click();
  if (reason) await page.getByLabel("Reason").fill(reason);
}

async function isRefused(page, text) {
  await page.click("dialog[open] #confirm");
  await page.locator("dialog[open] [role=alert]", { hasText: text }).waitFor();
  await page.keyboard.press("Escape");
}

async function staleWritesAreRefused({ ana, ben, offered }) {
  await show(ana, offered);
  await press(ana, "Approve");
  await show(ben, "/freezes");
  await press(ben, "Add a freeze");
  await ben.getByLabel("Namespaces").fill("shop");
  await ben.getByLabel("Reason").fill("Stocktaking");
  await press(ben, "Add…");
  await confirm(ben);
  await isRefused(ana, "Stocktaking");
  await sees(ana, "Cannot be approved now");

  for (const page of [ana, ben]) await show(page, "/agents/sre");
  await press(ana, "Demote to Assist…", "It was wrong twice");
  await press(ben, "Demote to Observe…", "It was wrong three times");
  await confirm(ben);
  await isRefused(ana, "from autonomous to observe");
  await ana.locator("[data-agent=sre][data-phase=observe]").waitFor();
}

async function buttonsFollowTheCoordinator({ ana, ben, notUndone, look }) {
  await press(ben, "Promote to Assist…", "A second chance");
  await confirm(ben);
  await button(ana, "Demote to Observe…").waitFor();
  if (await button(ana, "Promote to Autonomous…").count()) throw new CheckFailed("an operator is offered a promotion");

  for (const page of [ana, ben]) await show(page, notUndone);
  await sees(ana, "the undo was not done");
  await look(ana, "expired-undo");
  await press(ana, "Undo");
  await confirm(ana);
  await button(ben, "Undo").waitFor({ state: "detached" });
}

async function everyStateHasAWayOut({ ana, ben, unclear, look }) {
  for (const page of [ana, ben]) await show(page, unclear);
  await button(ben, "Keep it").waitFor();
  await look(ben, "inconclusive");
  await press(ana, "Undo");
  await press(ben, "Keep it");
  await confirm(ben);
  await isRefused(ana, "has changed");

  // Ben's STOP was opened before Ana's, and counts all the same.
  await ben.click(".stop button");
  for (const page of [ana, ben]) {
    if (page === ana) await ana.click(".stop button");
    await confirm(page);
    await ana.locator("#stop-state[data-stop=set]").waitFor();
    await sees(ana, "Cannot be undone now: STOP");
    await ana.click(".stop button");
    await confirm(ana);
    await ana.locator("#stop-state[data-stop=clear]").waitFor({ state: "attached" });
  }
  await ben.reload();
  await show(ben, "/agents");
  await press(ben, "Restore…", "A false alarm");
  await confirm(ben);
  await ana.locator("[data-agent=sre][data-phase=assist]").waitFor();
}

await run(async (ana, context) => {
  const ben = await context.newPage();
  // Each name of the loopback address has cookies of its own.
  for (const [page, value, url] of [[ana, "ana", base], [ben, "ben", base.replace("127.0.0.1", "localhost")]]) {
    await context.addCookies([{ name: "session", value, url }]);
    await page.goto(url, { waitUntil: "load" });
    await until("the page to start", () => isLoaded(page));
  }
  const { entries } = await ana.evaluate(async () => (await fetch("/api/snapshot")).json());
  const [notUndone, unclear, offered] = ["settled", "inconclusive", "awaiting_approval"].map((state) => `/actions/${entries.find((entry) => entry.state.id === state).id}`);
  const problems = [];
  const look = async (page, title) => {
    problems.push(...(await inspect(page, name, title)));
    await page.setViewportSize({ width: 1280, height: 900 });
  };
  for (const check of [staleWritesAreRefused, buttonsFollowTheCoordinator, everyStateHasAWayOut]) {
    console.log(check.name);
    await check({ ana, ben, notUndone, unclear, offered, look });
  }
  if (problems.length > 0) throw new CheckFailed(`\n${problems.join("\n")}`);
});

// node watch.mjs LINK OUT_PNG
//
// Opens the dashboard, waits until one incident has appeared and ended, finds it with the keyboard and by a link from
// chat, presses STOP and checks that it stays set, also after a reload.
// Saves three screenshots: OUT_PNG (light), and two with -dark and -stopped before the extension.
// If a check fails, prints the reason and exits with an error.
// PICKET_WATCH_S: how long to wait for the incident, in real seconds (default 180).
import { setTimeout as pause } from "node:timers/promises";
import { CheckFailed, confirm, run, until } from "./browser.mjs";

const [base, out] = process.argv.slice(2);
const WATCH_MS = 1000 * Number(process.env.PICKET_WATCH_S ?? 180);
const HOLD_MS = 3_000;

const screenshotPath = (suffix) => out.replace(/(\.png)?$/, `-${suffix}.png`);

const rows = (page) =>
  page.$$eval("[data-row] [data-state]", (badges) =>
    badges.map((badge) => ({ id: badge.closest("[data-row]").dataset.row, state: badge.dataset.state, over: badge.dataset.over === "true" })),
  );

const incidentEnds = async (page) => {
  const seen = new Map();
  return until(
    "an incident to appear and end",
    async () => {
      for (const row of await rows(page)) {
        const before = seen.get(row.id);
        if (before && !before.over && row.over) return { ...row, states: [...before.states, row.state] };
        const states = before ? before.states : [];
        if (states.at(-1) !== row.state) states.push(row.state);
        seen.set(row.id, { over: row.over, states });
      }
      return null;
    },
    WATCH_MS,
  ).catch((error) => {
    const known = [...seen].map(([id, { states }]) => `${id}: ${states.join(" → ")}`).join("; ");
    throw new CheckFailed(`${error.message}. Seen: ${known || "no incident at all"}`);
  });
};

const stop = (page) => page.$eval("#stop-state", (element) => ({ set: element.dataset.stop === "set", text: element.textContent.trim() }));

async function watch(page) {
  await page.goto(base, { waitUntil: "load" });
  await until("the page to start (`cargo xtask dashboard` builds it)", () => page.$("#stop-state"));
  await until("the agents' phases", async () => (await page.$$("[data-agent]")).length >= 1);
  if ((await stop(page)).set) throw new CheckFailed("STOP is set already; resume before this test");

  await page.keyboard.type("gi");
  await page.waitForURL("**/incidents");
  const incident = await incidentEnds(page);
  console.log(`incident ${incident.id}: ${incident.states.join(" → ")}`);

  await page.keyboard.type(`/${incident.id}`);
  await page.waitForURL((url) => url.searchParams.get("q") === incident.id);
  await page.reload({ waitUntil: "load" });
  await until("the search to find the incident after a reload", async () => (await rows(page)).some((row) => row.id === incident.id));
  await page.keyboard.press("j");
  await page.keyboard.press("Enter");
  await page.waitForURL("**/incidents/*");
  await page.goBack();
  await until("the search to be restored", async () => (await page.inputValue("main input[type=search]")) === incident.id);

  // Chat messages link to an incident like this.
  await page.goto(new URL(`/#/incident/${incident.id}`, base).href, { waitUntil: "load" });
  await until("the incident's sentence", () => page.$("h1.sentence:not(:empty)"));
  if (!page.url().endsWith(`/incidents/${encodeURIComponent(incident.id)}`)) throw new CheckFailed(`the link led to ${page.url()}`);
  await page.screenshot({ path: out });
  await page.emulateMedia({ colorScheme: "dark" });
  await page.screenshot({ path: screenshotPath("dark"), fullPage: true });
  await page.emulateMedia({ colorScheme: "light" });

  await page.click(".stop button");
  await confirm(page);
  await until("STOP to be set", async () => (await stop(page)).set);
  await until("every agent in Observe", async () => (await page.$$eval("[data-agent]", (all) => all.every((a) => a.dataset.phase === "observe"))));
  const end = Date.now() + HOLD_MS;
  while (Date.now() < end) {
    if (!(await stop(page)).set) throw new CheckFailed("STOP was set but did not stay set");
    await pause(200);
  }
  await page.reload({ waitUntil: "load" });
  await until("STOP to hold across a reload", async () => (await page.$("#stop-state")) && (await stop(page)).set);
  await until("claimed actions to finish", async () => (await stop(page)).text.startsWith("stopped"), 60_000);
  await page.screenshot({ path: screenshotPath("stopped") });
  console.log(`STOP holds: ${(await stop(page)).text}`);
}

if (!base || !out) {
  console.error("usage: node watch.mjs BASE_URL OUT_PNG");
  process.exit(2);
}
await run(watch);
console.log(`pictures: ${out}, ${screenshotPath("dark")}, ${screenshotPath("stopped")}`);

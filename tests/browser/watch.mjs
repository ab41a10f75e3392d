// node watch.mjs BASE_URL OUT_PNG
//
// Opens the dashboard, waits until one incident has appeared and ended, presses STOP and checks that it stays set,
// also after a reload. Saves three screenshots: OUT_PNG (light), and two with -dark and -stopped before the extension.
// If a check fails, prints the reason and exits with an error.
// PICKET_WATCH_S: how long to wait for the incident, in real seconds (default 180).
import { setTimeout as pause } from "node:timers/promises";
import { withPage } from "./browser.mjs";

const [base, out] = process.argv.slice(2);
const WATCH_MS = 1000 * Number(process.env.PICKET_WATCH_S ?? 180);
const STEP_MS = 15_000;
const HOLD_MS = 3_000;

class CheckFailed extends Error {}

/** Polls `probe` until it returns a truthy value. On timeout, throws an error that names `what`. */
async function until(what, probe, withinMs = STEP_MS) {
  const end = Date.now() + withinMs;
  let last;
  for (;;) {
    last = await probe();
    if (last) return last;
    if (Date.now() > end) throw new CheckFailed(`timed out after ${withinMs / 1000} s waiting for ${what}`);
    await pause(150);
  }
}

const screenshotPath = (suffix) => out.replace(/(\.png)?$/, `-${suffix}.png`);

const rows = (page) =>
  page.$$eval("[data-incident]", (found) => found.map((row) => ({ id: row.dataset.incident, state: row.dataset.state, over: row.dataset.over === "true" })));

const incidentEnds = async (page) => {
  const seen = new Map();
  return until(
    "an incident to appear and end",
    async () => {
      const pill = await page.$("#fresh");
      if (pill) await pill.click();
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
  const errors = [];
  page.on("pageerror", (error) => errors.push(`script error: ${error.message}`));
  page.on("console", (message) => message.type() === "error" && errors.push(`console: ${message.text()}`));

  await page.goto(base, { waitUntil: "load" });
  await until("the page to start (`cargo xtask dashboard` builds it)", () => page.$("#stop, #resume"));
  await until("the agents' phases", async () => (await page.$$("[data-agent]")).length >= 1);
  if ((await stop(page)).set) throw new CheckFailed("STOP is set already; resume before this test");

  const incident = await incidentEnds(page);
  console.log(`incident ${incident.id}: ${incident.states.join(" → ")}`);
  await page.click(`[data-incident="${incident.id}"] a`);
  await until("the incident's sentence", () => page.$(".sentence:not(:empty)"));
  // The lists are sorted only while the pointer is not over them.
  await page.mouse.move(2, 2);
  await page.screenshot({ path: out });
  await page.emulateMedia({ colorScheme: "dark" });
  await page.screenshot({ path: screenshotPath("dark"), fullPage: true });
  await page.emulateMedia({ colorScheme: "light" });

  await page.click("#stop");
  await until("the STOP confirmation dialog", async () => (await page.$("dialog[open] #confirm")) !== null);
  await page.click("#confirm");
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
  if (errors.length > 0) throw new CheckFailed(`the page reported ${errors.join("; ")}`);
}

if (!base || !out) {
  console.error("usage: node watch.mjs BASE_URL OUT_PNG");
  process.exit(2);
}
try {
  await withPage(watch);
  console.log(`pictures: ${out}, ${screenshotPath("dark")}, ${screenshotPath("stopped")}`);
} catch (error) {
  console.error(`browser test failed: ${error instanceof CheckFailed ? error.message : error.stack}`);
  process.exit(1);
}

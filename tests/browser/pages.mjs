// node pages.mjs LINK [NAME]
//
// Opens every page of a running dashboard and changes nothing. Fails if the first load is too large, or if a page shows
// an error, is wider than the screen, asks another host, hides an approval below the first screen, or has a serious or
// critical finding of axe-core.
// PICKET_PICTURES: a folder for screenshots of every page at both widths and in both themes. Their names start with NAME.
// PICKET_WORKLOADS: waits until the dashboard knows so many workloads and has an incident.
// PICKET_COOKIE: the session's cookie as `name=value`, if sign-in is on.
import { CheckFailed, run, until } from "./browser.mjs";
import { inspect, isLoaded, show } from "./looks.mjs";

const [base, name = "page"] = process.argv.slice(2);
const FIRST_LOAD_BYTES_MAX = 600_000;

/** Returns the name and path of each page, with one example of each kind of detail page that has data. */
async function addresses(page) {
  const get = (path) => page.evaluate(async (url) => (await fetch(url)).json(), path);
  const workloads = Number(process.env.PICKET_WORKLOADS ?? 0);
  await until(`${workloads} workloads and an incident`, async () => {
    const known = (await get("/api/clusters")).reduce((sum, cluster) => sum + cluster.workloads, 0);
    return workloads === 0 || (known >= workloads && (await get("/api/incidents")).items.length > 0);
  });
  const lists = ["incidents", "approvals", "actions", "savings", "findings", "report", "services", "ask", "agents", "freezes", "mutes", "clusters", "audit"];
  const pages = [["overview", "/"], ...lists.map((list) => [list, `/${list}`])];
  pages.push(["report-records", "/report?figure=incidents%2Fincidents%2F"]);
  if ((await get("/api/me")).can.includes("access")) pages.push(["access", "/access"]);

  const { items: incidents } = await get("/api/incidents");
  const [waiting] = (await get("/api/approvals")).stories;
  const incident = waiting?.incident ?? incidents.find((one) => one.entry) ?? incidents[0];
  const unsolved = incidents.find((one) => one.open && !one.entry);
  if (unsolved) pages.push(["unsolved", `/incidents/${encodeURIComponent(unsolved.id)}`]);
  const [group] = (await get("/api/findings?kind=risk")).checks;
  if (group) pages.push(["check", `/findings?check=${encodeURIComponent(group.worst.check)}`]);
  if (incident) pages.push(["incident", `/incidents/${encodeURIComponent(incident.id)}`]);
  if (incident?.entry) pages.push(["action", `/actions/${encodeURIComponent(incident.entry)}`]);
  if (incident) {
    const [cluster, namespace] = incident.service.split("/");
    pages.push(["service", `/services?${new URLSearchParams({ cluster, namespace, service: incident.service })}`]);
  }
  const agent = incident?.agent ?? "sre";
  pages.push(["agent", `/agents/${agent}`], ...["judge", "policy", "versions", "report"].map((tab) => [`agent-${tab}`, `/agents/${agent}/${tab}`]));
  pages.push(["agent-security", "/agents/secops/security"], ["agent-playbooks", "/agents/sre/playbooks"]);
  return pages;
}

if (!base) {
  console.error("usage: node pages.mjs BASE_URL [NAME]");
  process.exit(2);
}
await run(async (page, context) => {
  const cookie = process.env.PICKET_COOKIE?.match(/^([^=]+)=(.*)$/);
  if (cookie) await context.addCookies([{ name: cookie[1], value: cookie[2], url: base }]);
  const hosts = new Set();
  page.on("request", (request) => hosts.add(new URL(request.url()).host));
  await page.goto(base, { waitUntil: "load" });
  await until("the page to start (`cargo xtask dashboard` builds it)", () => isLoaded(page));
  await page.evaluate(() => document.fonts.ready);
  const loaded = await page.evaluate(() => performance.getEntries().filter((entry) => entry.transferSize).map((entry) => [new URL(entry.name).pathname, entry.transferSize]));
  const bytes = loaded.reduce((sum, [, size]) => sum + size, 0);
  console.log(`the first load transferred ${bytes} bytes: ${loaded.map((entry) => entry.join(" ")).join(", ")}`);
  const problems = bytes > 0 && bytes < FIRST_LOAD_BYTES_MAX ? [] : [`the first load transferred ${bytes} bytes`];

  for (const [title, path] of await addresses(page)) {
    await show(page, path);
    // Only the tests' own dashboards are asked, because a question can cost money.
    if (title === "ask" && process.env.PICKET_WORKLOADS) {
      await page.getByLabel("Question").fill("why do pods lose memory?");
      await page.keyboard.press("Enter");
      await page.getByText("has no language model").waitFor();
    }
    problems.push(...(await inspect(page, name, title)));
  }
  // The dialog is opened and never confirmed. A user who may not resume has no button during a STOP.
  await show(page, "/approvals");
  const opener = page.locator("main [aria-keyshortcuts=a], .stop button").last();
  if (await opener.count()) {
    await opener.click();
    await page.locator("dialog[open]").waitFor();
    problems.push(...(await inspect(page, name, "dialog")));
  }
  if (hosts.size > 1) problems.push(`the pages asked these hosts: ${[...hosts]}`);
  if (problems.length > 0) throw new CheckFailed(`\n${problems.join("\n")}`);
});

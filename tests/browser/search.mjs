// node search.mjs BASE_URL NAME
//
// A viewer of all clusters and a member of one team search for what they see. The viewer then sends the link of an incident
// to the member. It expects the records of dashboard/server/tests/server/browser.rs. PICKET_PICTURES and NAME are as in pages.mjs.
import { CheckFailed, run, until } from "./browser.mjs";
import { inspect, isLoaded, show } from "./looks.mjs";

const [base, name] = process.argv.slice(2);
await run(async (page, context) => {
  const problems = [];
  const [main, selector] = [page.locator("main"), page.getByLabel("Selected cluster")];
  const link = (text) => main.getByRole("link", { name: text });
  const row = (id) => main.locator(`[data-row="${id}"]`);
  const look = async (title) => problems.push(...(await inspect(page, name, title)));
  const open = async (user, url) => {
    await context.addCookies([{ name: "session", value: user, url: base }]);
    await page.setViewportSize({ width: 1280, height: 600 });
    await page.goto(url, { waitUntil: "load" });
    await until("the page to start", () => isLoaded(page));
  };
  const search = async (text) => {
    await page.getByLabel("Search or ask").fill(text);
    await page.keyboard.press("Enter");
  };
  const expectWest = async (where) => {
    const selected = [await selector.inputValue(), new URL(page.url()).searchParams.get("cluster")];
    if (selected.some((cluster) => cluster !== "west")) problems.push(`${where} loses the cluster`);
  };
  const openIncidents = (count) => page.locator(".side a", { hasText: "Incidents" }).getByText(count, { exact: true }).waitFor();

  await open("viewer", `${base}services?q=cart`);
  await row("east/shop/cart").waitFor();
  await row("west/shop/cart").getByRole("link", { name: "Incident" }).waitFor();
  await openIncidents("2");
  await look("all-services");
  await open("viewer", `${base}services`);
  await row("west/shop/cart").getByRole("link", { name: "cart" }).click();
  await until("the service's panel to be in view", async () => (await main.getByRole("heading", { name: "west/shop/cart" }).boundingBox())?.y > 0);

  await selector.selectOption("west");
  await openIncidents("1");
  await row("west/shop/cart").getByRole("link", { name: "cart" }).click();
  await link("Its incidents").click();
  const title = await row("inc-1").getByRole("link").innerText();
  await expectWest("Its incidents");
  await search(title);
  await row("/incidents/inc-1").getByRole("link", { name: title }).click();
  await main.getByRole("heading", { name: title }).waitFor();
  await expectWest("the search");
  const shared = page.url();

  await selector.selectOption("");
  await search("memory");
  await row("/incidents/inc-2").waitFor();
  await row("/actions/act-2").waitFor();
  await look("results");
  for (const [path, text] of [["/?cluster=typo", "There is no cluster"], ["/services?service=east/shop/typo", "There is no service"]]) {
    await show(page, path);
    await main.getByRole("alert").getByText(text).waitFor();
    if (/No incident is open|Mute…/.test(await main.innerText())) problems.push(`${path} looks as if it existed`);
  }

  await open("clerk", shared);
  await main.getByRole("heading", { name: title }).waitFor();
  await expectWest("a link that another person opens");
  await selector.selectOption("");
  await search("memory");
  await row("/incidents/inc-1").waitFor();
  await main.getByText("Measures, changes and runbooks").waitFor();
  if (/vault|inc-2/.test(await main.textContent())) problems.push("the search finds another team's records");
  if (problems.length > 0) throw new CheckFailed(`\n${problems.join("\n")}`);
});

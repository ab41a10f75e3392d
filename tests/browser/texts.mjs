// node texts.mjs BASE_URL
//
// Two people write one post-mortem, judge one diagnosis and edit one policy, and neither loses a text. It expects the users
// and records of dashboard/server/tests/server/browser.rs.
import assert from "node:assert/strict";
import { confirm, run } from "./browser.mjs";

const [base] = process.argv.slice(2);
await run(async (page, context) => {
  const [main, dialog] = [page.locator("main"), page.locator("dialog[open]")];
  const button = (name) => main.getByRole("button", { name, exact: true });
  const asColleague = async (path, body) => {
    const headers = { cookie: "session=lee", "x-picket": "1", "content-type": "application/json" };
    const request = body && { method: "POST", body: JSON.stringify({ request_id: crypto.randomUUID(), ...body }) };
    const answer = await fetch(`${base}api/${path}`, { headers, ...request });
    assert.equal(answer.status, 200, await answer.clone().text());
    return answer.json();
  };
  const isRefused = async (why) => {
    await dialog.locator("#confirm").click();
    await dialog.locator("[role=alert]", { hasText: why }).waitFor();
    await page.keyboard.press("Escape");
  };
  await context.addCookies([{ name: "session", value: "ada", url: base }]);
  await page.goto(`${base}incidents/inc-1`);

  await button("Edit and confirm").click();
  await page.getByLabel("Markdown").fill("The database password was rotated on Friday.");
  await page.reload();
  await button("Confirm…").click();
  await asColleague("incidents/inc-1/post-mortem", { text: "The cache was cold.", replaces_ms: 0 });
  await isRefused("user:lee has confirmed another text");
  await main.getByText("The confirmed text").click();
  await main.getByText("The cache was cold.").waitFor();
  await button("Replace it…").click();
  await confirm(page);
  await main.locator("p", { hasText: "password was rotated on Friday" }).waitFor({ state: "attached" });

  await button("Add a note…").click();
  await dialog.getByLabel("Note", { exact: true }).fill("Half a thought");
  await page.reload();
  await button("Add a note…").click();
  assert.equal(await dialog.getByLabel("Note", { exact: true }).inputValue(), "Half a thought");
  await page.keyboard.press("Escape");

  await button("Wrong…").click();
  await asColleague("incidents/inc-1/judge", { correct: true });
  await isRefused("user:lee has judged this diagnosis right");

  const limit = page.getByLabel("Actions per hour");
  const save = async (version) => {
    await button("Preview").click();
    await button("Save…").click();
    await dialog.getByLabel("Comment").fill("A test");
    await confirm(page);
    await main.getByText(`Changes to version ${version}`).waitFor();
    await main.getByText("Nothing is changed").waitFor();
  };
  const { version, form } = await asColleague("agents/sre/policy");
  const tighten = (from, max_actions_per_hour) =>
    asColleague("agents/sre/policy/save", { version: from, comment: "Less", form: { ...form, limits: { ...form.limits, max_actions_per_hour } } });
  await page.goto(`${base}agents/sre/policy`);
  await limit.fill("1");
  await main.getByText("Stricter", { exact: true }).waitFor();
  await tighten(version, 3);
  await tighten(version + 1, 2);
  await page.reload();
  await button("Open my draft").click();
  assert.equal(await limit.inputValue(), "1");

  await page.goto(`${base}agents/sre/policy?restore=${version + 1}`);
  await save(version + 3);
  await limit.fill("1");
  await save(version + 4);
  assert.equal(await limit.inputValue(), "1");

  const session = await context.newCDPSession(page);
  await session.send("Emulation.setTimezoneOverride", { timezoneId: "Asia/Tokyo" });
  await page.goto(`${base}freezes`);
  await button("Add a freeze").click();
  await page.getByLabel("From", { exact: true }).fill("2099-01-05T18:00");
  await page.getByLabel("Until").fill("2099-01-05T20:00");
  await button("Add…").click();
  await dialog.getByText("2099-01-05 18:00").waitFor();
});

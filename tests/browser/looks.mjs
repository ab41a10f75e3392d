// Opens a page, and inspects it at both widths and in both themes.
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { packageFile, until } from "./browser.mjs";

const folder = process.env.PICKET_PICTURES;
if (folder) mkdirSync(folder, { recursive: true });
const DESKTOP = { width: 1280, height: 900 };
const PHONE = { width: 390, height: 844 };
/** The first two cover both widths and both themes. The others are checked only together with screenshots. */
const LOOKS = [[DESKTOP, "light"], [PHONE, "dark"], [DESKTOP, "dark"], [PHONE, "light"]].slice(0, folder ? 4 : 2);

export const isLoaded = (page) => page.evaluate(() => Boolean(document.querySelector("[data-agent]") && !document.querySelector(".loading")));

/** Goes to a page as the browser's history does, without loading the program again. */
export async function show(page, path) {
  await page.evaluate(async (target) => {
    history.pushState(null, "", target);
    dispatchEvent(new PopStateEvent("popstate"));
    await new Promise(requestAnimationFrame);
  }, path);
  await until(`${path} to load`, () => isLoaded(page));
}

/** Returns the parts of an approval that a person must scroll to. */
function belowTheScreen() {
  const parts = ["[aria-keyshortcuts=a]", ".problem", ".impact", ".cause"].map((part) => [part, document.querySelector(`main ${part}`)]);
  if (!parts[0][1]) return [];
  return parts.filter(([, element]) => element && element.getBoundingClientRect().bottom + scrollY > innerHeight).map(([part]) => part);
}

/** Returns the texts of the top bar that are not shown whole. */
function cutInTopBar() {
  const parts = [...document.querySelectorAll("header :is(.tag, #stop-state)")];
  return parts.filter((part) => part.scrollWidth > part.clientWidth + 1).map((part) => part.textContent);
}

/** Returns what is wrong with the page in each look. */
export async function inspect(page, name, title) {
  if (await page.evaluate(() => !window.axe)) await page.evaluate(readFileSync(packageFile("axe-core", "axe.min.js"), "utf8"));
  const problems = (await page.locator("main [role=alert]").allTextContents()).map((text) => `${title} shows an error: ${text}`);
  // The page has no image of its own.
  if (await page.locator("img").count()) problems.push(`${title} takes a text for markup`);
  for (const [size, theme] of LOOKS) {
    const look = `${title}-${size.width}-${theme}`;
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme: theme });
    const { width, height } = await page.evaluate(() => ({ width: document.documentElement.scrollWidth, height: document.documentElement.scrollHeight }));
    if (width > size.width) problems.push(`${look} is ${width} px wide`);
    problems.push(...(await page.evaluate(cutInTopBar)).map((text) => `${look} cuts "${text}"`));
    if (title === "overview" && size === DESKTOP && height > size.height) problems.push(`${look} is ${height} px high`);
    if (["overview", "incident"].includes(title)) {
      problems.push(...(await page.evaluate(belowTheScreen)).map((part) => `${look} shows ${part} only after scrolling`));
    }
    const { violations } = await page.evaluate(() => axe.run({ resultTypes: ["violations"] }));
    for (const found of violations) {
      const text = `${look}: ${found.impact} ${found.id}: ${found.help}, at ${found.nodes[0].target} and ${found.nodes.length - 1} more`;
      if (["serious", "critical"].includes(found.impact)) problems.push(text);
      else console.log(text);
    }
    if (folder) await page.screenshot({ path: join(folder, `${name}-${look}.png`), fullPage: true });
  }
  return problems;
}

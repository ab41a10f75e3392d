// Starts the system's Chromium with a new profile.
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { pathToFileURL } from "node:url";

const FLAGS = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];

/** Returns the path of a file of a package that package.json pins. tests/cache/packages.rs installs them. */
export function packageFile(name, file) {
  const path = join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), "picket", "node-browser", "node_modules", name, file);
  if (!existsSync(path)) throw new Error(`${path} is missing: run \`cargo xtask set-up\``);
  return path;
}

function executable() {
  const candidates = [process.env.PICKET_CHROMIUM, "/usr/bin/chromium", "/usr/bin/chromium-browser", "/usr/bin/google-chrome"];
  const found = candidates.find((path) => path && existsSync(path));
  if (!found) throw new Error("no Chromium is installed: `apt-get install chromium`, or name one in PICKET_CHROMIUM");
  return found;
}

/** Runs `use(page, context)` in a fresh browser and leaves nothing behind. */
async function withPage(use) {
  const { chromium } = await import(pathToFileURL(packageFile("playwright-core", "index.mjs")).href);
  const profile = mkdtempSync(join(tmpdir(), "picket-browser-"));
  const context = await chromium.launchPersistentContext(profile, {
    executablePath: executable(),
    args: FLAGS,
    viewport: { width: 1280, height: 900 },
    colorScheme: "light",
    reducedMotion: "reduce",
  });
  try {
    const page = context.pages()[0] ?? (await context.newPage());
    return await use(page, context);
  } finally {
    await context.close();
    rmSync(profile, { recursive: true, force: true });
  }
}

export class CheckFailed extends Error {}

/** Polls `probe` until it returns a truthy value. On timeout, throws an error that names `what`. */
export async function until(what, probe, withinMs = 30_000) {
  const end = Date.now() + withinMs;
  for (;;) {
    const found = await probe();
    if (found) return found;
    if (Date.now() > end) throw new CheckFailed(`timed out after ${withinMs / 1000} s waiting for ${what}`);
    await pause(150);
  }
}

/** Confirms the open dialog, and fails with the dialog's error if the command is refused. */
export async function confirm(page) {
  await page.click("dialog[open] #confirm");
  await until("the dialog to close", async () => {
    const [refusal] = await page.locator("dialog[open] [role=alert]").allTextContents();
    if (refusal) throw new CheckFailed(`the command was refused: ${refusal}`);
    return (await page.locator("dialog[open]").count()) === 0;
  });
}

/**
 * Runs `check(page, context)` as the whole program. It fails if the check throws, or if the page reports an error other
 * than a refused command or one that leads to a page of the sign-in process. If Chromium itself crashes while `mayRepeat()` is true, it starts once more.
 */
export async function run(check, mayRepeat = () => false) {
  try {
    await withPage(async (page, context) => {
      const errors = [];
      page.on("pageerror", (error) => errors.push(`script error: ${error.message}`));
      page.on("console", (message) => {
        const error = `${message.text()} (${message.location().url})`;
        const leadsToSignIn = message.text().includes("401") || /403.*\/approve\)$/.test(error);
        const isRefusal = message.text().includes("status of 409");
        if (message.type() === "error" && !leadsToSignIn && !isRefusal) errors.push(error);
      });
      try {
        await check(page, context);
      } catch (error) {
        const text = await page.innerText("body", { timeout: 2000 }).catch(() => "");
        console.error(`${page.url()} shows:\n${text.slice(0, 3000)}\n${errors.join("\n")}`);
        throw error;
      }
      if (errors.length > 0) throw new CheckFailed(`the page reported ${errors.join("; ")}`);
    });
  } catch (error) {
    if (error.message.includes("Page crashed") && mayRepeat()) return run(check);
    console.error(`browser test failed: ${error instanceof CheckFailed ? error.message : error.stack}`);
    process.exit(1);
  }
}

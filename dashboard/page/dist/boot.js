// Loads the page. The address of the module is given here because wasm-bindgen omits its default.
import init, { run } from "./picket_dashboard_ui.js";

try {
  await init({ module_or_path: new URL("picket_dashboard_ui_bg.wasm", import.meta.url) });
  run();
} catch (error) {
  const note = document.createElement("p");
  note.textContent = `The page could not start: ${error}. Reload the page. If the error persists, rebuild it with cargo xtask dashboard.`;
  document.body.append(note);
}

// A text that several people edit, also offline. docs/documents.md says how to run it.
// The page's address ends with #token=TOKEN, and may add &doc=URL and &node=ws://HOST:PORT.
import wasm from "@automerge/automerge/automerge.wasm";
import * as Automerge from "@automerge/automerge/slim";
import { Repo } from "@automerge/automerge-repo/slim";
import { IndexedDBStorageAdapter } from "@automerge/automerge-repo-storage-indexeddb";
import { AspenAdapter } from "./aspen-adapter.js";

await Automerge.initializeWasm(wasm);
const [area, status] = [document.querySelector("textarea"), document.querySelector("output")];
const settings = new URLSearchParams(location.hash.slice(1));

const node = settings.get("node") ?? "ws://127.0.0.1:7080";
const network = new AspenAdapter(`${node}/documents?token=${settings.get("token")}`, 1000);
const repo = new Repo({ network: [network], storage: new IndexedDBStorageAdapter() });

if (!settings.has("doc")) {
  settings.set("doc", repo.create({ text: "" }).url);
  location.hash = settings;
}
// The document counts as unavailable until the node is reached.
const handle = await repo.find(settings.get("doc"), { allowableStates: ["ready", "unavailable"] });
network.watch(handle, ({ state, reason, url }) => {
  // An old link leads on to the compacted document. A browser with a copy stays, since it may have unsaved edits.
  if (url && !handle.isReady()) {
    settings.set("doc", url);
    location.hash = settings;
    location.reload();
  }
  status.className = state;
  if (state === "refused") status.value = `refused, because ${reason}`;
  else if (state === "unavailable") status.value = "this document does not exist, or the token may not read it";
  else if (state === "offline") status.value = `offline: ${reason ?? "check the node and the token"}. Your edits stay in this browser`;
  else status.value = state;
});

await handle.whenReady();
area.value = handle.doc().text ?? "";
area.disabled = false;

area.addEventListener("input", () =>
  handle.change((doc) => {
    doc.text ??= "";
    Automerge.updateText(doc, ["text"], area.value);
  }),
);

handle.on("change", ({ doc, patches }) => {
  if (area.value === doc.text) return;
  // Small replacements keep the cursor in its place.
  for (const { action, path: [key, at], value, length = 1 } of patches) {
    if (key !== "text" || at === undefined) continue;
    if (action === "splice") area.setRangeText(value, at, at);
    if (action === "del") area.setRangeText("", at, at + length);
  }
  if (area.value !== doc.text) area.value = doc.text ?? "";
});

// automerge-repo's WebSocket adapter, which also tells whether Aspen has stored your edits.
// Copy this file into your application. It runs in browsers and in Node.js.
import { decodeSyncMessage, getHeads } from "@automerge/automerge/slim";
import { cbor } from "@automerge/automerge-repo/slim";
import { WebSocketClientAdapter } from "@automerge/automerge-repo-network-websocket";

/**
 * @typedef {object} Status
 * @property {"saved" | "saving" | "offline" | "refused" | "unavailable"} state `saved`: a majority has stored all
 *   local edits. `unavailable`: the URL is unknown, or the token may not read the document.
 * @property {"forbidden" | "removed" | "too_large" | "invalid" | "capacity"} [code] The cause of a refusal.
 * @property {string} [reason] Why edits are refused or the node is offline, as a text for people.
 * @property {string} [url] The document that has replaced a removed one, as after `aspen doc compact`.
 */

// The node closes a connection with this code if trying again is pointless, as with a revoked token.
const POLICY_VIOLATION = 1008;

export class AspenAdapter extends WebSocketClientAdapter {
  /** The status of all documents while there is no connection. */
  #outage = { state: "offline" };
  /** What this connection has heard of each document: `stored` heads, a `refusal`, or that it `isAbsent`. */
  #documents = new Map();
  /** The functions that update the watchers of each document. */
  #watchers = new Map();

  /**
   * Calls `listener` with a document's status, now and whenever the status changes.
   * @param {import("@automerge/automerge-repo").DocHandle<any>} handle
   * @param {(status: Status) => void} listener
   * @returns {() => void} A function that stops the calls.
   */
  watch(handle, listener) {
    const id = handle.documentId;
    let last;
    const update = () => {
      const status = this.status(handle);
      if (status.state === last?.state && status.reason === last?.reason) return;
      listener((last = status));
    };
    const watchers = this.#watchers.get(id) ?? new Set();
    this.#watchers.set(id, watchers.add(update));
    handle.on("heads-changed", update);
    update();
    return () => {
      handle.off("heads-changed", update);
      if (watchers.delete(update) && !watchers.size) this.#watchers.delete(id);
    };
  }

  /**
   * @param {import("@automerge/automerge-repo").DocHandle<any>} handle
   * @returns {Status}
   */
  status(handle) {
    if (this.#outage) return this.#outage;
    const known = this.#documents.get(handle.documentId);
    if (!known || !handle.isReady()) {
      return known?.refusal ?? { state: known?.isAbsent && !handle.isReady() ? "unavailable" : "saving" };
    }
    // The node's newest heads can arrive before their changes, so remember the local heads that it has confirmed.
    const heads = getHeads(handle.doc());
    known.confirmed = heads.filter((head) => known.stored.includes(head) || known.confirmed.includes(head));
    if (known.confirmed.length < heads.length || !known.stored.length) return known.refusal ?? { state: "saving" };
    known.refusal = undefined;
    return { state: "saved" };
  }

  connect(peerId, peerMetadata) {
    super.connect(peerId, peerMetadata);
    const socket = this.socket;
    // The stock adapter removes its listeners from a socket that it gives up, and Node.js would throw its error.
    socket.addEventListener("error", () => {});
    socket.addEventListener("close", ({ code, reason }) => {
      if (socket !== this.socket) return;
      if (code === POLICY_VIOLATION) this.#setOutage({ state: "refused", code: "forbidden", reason });
      // A failed attempt to connect has no reason, and keeps the last one.
      else if (reason || !this.#outage) this.#setOutage({ state: "offline", reason: reason || undefined });
    });
  }

  disconnect() {
    super.disconnect();
    this.#setOutage({ state: "offline" });
  }

  // In Node.js, the stock adapter throws an uncaught error here. Browsers do not tell why a connection failed.
  onError = ({ message }) => {
    if (/response: 40[13]/.test(message) && this.#outage?.state !== "refused") {
      this.#setOutage({ state: "refused", code: "forbidden", reason: "the node rejects the token or the prefix" });
    }
  };

  receiveMessage(bytes) {
    const { type, documentId: id, data, code, url, message: reason } = cbor.decode(new Uint8Array(bytes));
    if (type === "peer") {
      this.#documents.clear();
      this.#setOutage(undefined);
    } else if (type === "error" && id) {
      this.#documents.set(id, { stored: [], confirmed: [], refusal: { state: "refused", code, reason, url } });
    } else if (type === "doc-unavailable") {
      this.#documents.set(id, { stored: [], confirmed: [], ...this.#documents.get(id), isAbsent: true });
    } else if (type === "sync") {
      const stored = decodeSyncMessage(data).heads;
      this.#documents.set(id, { confirmed: [], ...this.#documents.get(id), stored, isAbsent: false });
    }
    super.receiveMessage(bytes);
    this.#watchers.get(id)?.forEach((update) => update());
  }

  #setOutage(status) {
    this.#outage = status;
    for (const watchers of this.#watchers.values()) watchers.forEach((update) => update());
  }
}

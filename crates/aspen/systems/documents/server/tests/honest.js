// Random edits that use only Automerge's public functions.
import * as A from "@automerge/automerge";

/** A function that returns numbers below its argument (Park and Miller's generator). */
export function seeded(seed) {
  return (below) => (seed = (seed * 48_271) % 0x7fff_ffff) % below;
}

export function randomEdit(doc, random) {
  const start = random(doc.text.length + 1);
  const end = Math.min(doc.text.length, start + random(6));
  const range = { start, end, expand: ["none", "before", "after", "both"][random(4)] };
  const [name, index] = [["bold", "link"][random(2)], random(doc.list.length + 1)];
  const edits = [
    () => A.splice(doc, ["text"], start, 0, "xy "),
    () => A.splice(doc, ["text"], start, end - start, "z"),
    () => A.mark(doc, ["text"], range, name, random(3)),
    () => A.mark(doc, ["text"], range, name, true),
    () => A.unmark(doc, ["text"], range, name),
    () => A.splitBlock(doc, ["text"], start, { type: new A.ImmutableString("paragraph") }),
    () => doc.count.increment(1),
    () => doc.list.splice(index, 0, { name }),
    () => index < doc.list.length && doc.list.splice(index, 1),
  ];
  edits[random(edits.length)]();
}

// automerge-repo's own server, set up as in its sync server: files without fsync, and no announcements.
import { Repo } from "@automerge/automerge-repo";
import { WebSocketServerAdapter } from "@automerge/automerge-repo-network-websocket";
import { NodeFSStorageAdapter } from "@automerge/automerge-repo-storage-nodefs";
import { WebSocketServer } from "ws";

const sockets = new WebSocketServer({ host: "127.0.0.1", port: 0 });
const storage = new NodeFSStorageAdapter(process.argv[2]);
const repo = new Repo({ network: [new WebSocketServerAdapter(sockets)], storage, sharePolicy: async () => false });
await repo.storageId();
process.send(sockets.address().port);

/** `@flotilla/cluster/node-lifecycle`: drains and removes nodes. */
export { drainNode, findNode, whyNotReady } from './drain.ts';
export { type NodeMember, type NodeRemoval, deletePodsOn, removeNode, revokeNode } from './remove-node.ts';

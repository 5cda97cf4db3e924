/** The entry point `@flotilla/cluster/node-lifecycle`. It exports the functions that drain and remove nodes. */
export { drainNode, findNode, whyNotReady } from './drain.ts';
export {
  type NodeMember,
  type NodeRemoval,
  confirmNodeLosses,
  deletePodsOn,
  describeNodeLosses,
  removeNode,
  revokeNode,
} from './remove-node.ts';

/**
 * This module exports the parts of the `multicluster` add-on that join child clusters to a parent and forward API
 * requests to them. The parts that deploy applications are in `@flotilla/multicluster/apps`.
 */
export { type AgentOptions, kubeconfigFor, removeWork, startAgent } from './agent/agent.ts';
export { openTunnel } from './agent/link.ts';
export { readClusterVersion } from './agent/report.ts';
export {
  type ManagedCluster,
  clusterLabels,
  isLost,
  managedClusters,
  readyConditionOf,
  registrationRequests,
} from './clusters/kinds.ts';
export { agentAddon, hubApis, parentAddon, socketPath } from './clusters/names.ts';
export { startParentController } from './hub/controller.ts';
export { startHub } from './hub/hub.ts';
export {
  controllerRules,
  definitions,
  electionName,
  hubRegistration,
  hubInstallationObjects,
} from './hub/installation.ts';
export { type JoinOptions, deregister, forgetParent, joinParent, untilConnected } from './membership/child.ts';
export { createInvitation, parseInvitation } from './membership/invitation.ts';
export { type Membership, readMembership } from './membership/membership.ts';
export { checkParent, enableParent, findChild, listChildren, removeChild } from './membership/parent.ts';
export { runAgentEnd } from './tunnel/tunnel.ts';

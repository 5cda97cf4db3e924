/** Linux primitives: processes, signals, user namespaces, mounts, atomic files. */
export { type DirectoryOwner, claimDirectory, lockDirectory } from './data-directory.ts';
export { addUsage, type DirectoryUsage, directoryUsageOf, noUsage } from './disk-usage.ts';
export { readJson, writeAtomically, writeJson } from './atomic-file.ts';
export { type CleanupHook, registerCleanupHook } from './cleanup-hook.ts';
export { isBelow, machineMounts, mountOf } from './machine-mounts.ts';
export { adjustOomScore } from './oom-adjustment.ts';
export { nodeArchitecture, nodeOperatingSystem } from './platform.ts';
export {
  descendantsOf,
  findMarked,
  identify,
  identifyChild,
  initOfNamespace,
  isRunning,
  type MarkedProcess,
  type NetworkInterfaceUsage,
  networkUsage,
  type ProcessIdentity,
  processUsage,
  readBootId,
} from './process-table.ts';
export { removeTree } from './remove-tree.ts';
export { exitCodeOfSignal, killMarked, parseSignal, sendSignal, signalGroup } from './signals.ts';
export { createSocketFactory } from './socket-factory.ts';
export { missingPackages, toolEnvironment } from './tools.ts';
export {
  type UserNamespace,
  isRootOfMachine,
  newUserNamespaceArgs,
  subordinateIdsRemedy,
  userName,
  userNamespaceOf,
} from './user-namespace.ts';
export { wildcardListeners } from './wildcard-listeners.ts';

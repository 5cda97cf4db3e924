/** Linux primitives: processes, signals, user namespaces, mounts, files that survive a kill. */
export { claimDirectory, type DirectoryOwner } from './data-directory.ts';
export { lockDirectory } from './directory-lock.ts';
export { addUses, type DiskUse, diskUseOf, noUse } from './disk-usage.ts';
export { isRecord, readJson, writeJson, writeWhole } from './atomic-file.ts';
export { type LastWill, leaveLastWill } from './cleanup-hook.ts';
export { isBelow, lockedOptions, machineMounts, mountOf } from './machine-mounts.ts';
export { adjustOomScore } from './oom-adjustment.ts';
export { nodeArchitecture, nodeOperatingSystem } from './platform.ts';
export {
  descendantsOf,
  findMarked,
  firstOfNamespace,
  identify,
  identifyChild,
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
export { createSocketMaker } from './socket-factory.ts';
export { missingPackages, toolEnvironment } from './tools.ts';
export { userName } from './user-name.ts';
export { isRootOfMachine, newUserSpace, type UserSpace, userSpaceOf, userSpaceRemedy } from './user-namespace.ts';
export { wildcardListeners } from './wildcard-listeners.ts';

/**
 * The entry point of the `linux` package, which provides Linux primitives: processes, signals, cgroups, user
 * namespaces, mounts and atomic files.
 */
export { readBlockIo } from './block-io.ts';
export { type DirectoryOwner, claimDirectory, lockDirectory } from './data-directory.ts';
export { addUsage, type DirectoryUsage, measureDirectoryUsage, noUsage } from './disk-usage.ts';
export { readJson, writeJson } from './atomic-file.ts';
export {
  type Cgroup,
  cgroupJoinFiles,
  readProcessCgroup,
  childCgroup,
  childCgroupNames,
  cgroupControllers,
  createCgroup,
  createParentCgroup,
  delegatedCgroup,
  mayManageCgroup,
  moveToCgroup,
  processesInCgroup,
  readCgroupFile,
  removeCgroup,
  writeCgroupFile,
} from './cgroup.ts';
export { type CleanupHook, registerCleanupHook } from './cleanup-hook.ts';
export { isBelow, machineMounts, findContainingMount, removeMountPoints, unmountBelow } from './machine-mounts.ts';
export { isInMemoryDirectory, openMemoryDirectory, removeMemoryDirectoriesBelow } from './memory-directory.ts';
export {
  type UdpFlows,
  deleteConnectionsOf,
  deleteUdpFlows,
  listUdpFlows,
  pinMasqueradedConnections,
} from './nftables/conntrack.ts';
export { firewallMarks } from './nftables/firewall-marks.ts';
export { runNft, tableRemoval, tableReplacement } from './nftables/nft.ts';
export { type TableKeeper, createTableKeeper } from './nftables/table-keeper.ts';
export { adjustOomScore, daemonOomScore, setOwnOomScore } from './oom-adjustment.ts';
export { type PerlScript, perlProgram } from './perl/programs.ts';
export { nodeArchitecture, nodeOperatingSystem } from './platform.ts';
export {
  type UnreclaimableMemory,
  distinctAddressSpaces,
  machineSharedMemoryBytes,
  maxUnreclaimableBytes,
  measureUnreclaimableMemory,
} from './process-memory.ts';
export {
  listChildProcesses,
  listDescendants,
  liveThreadOf,
  findMarked,
  identifyProcess,
  identifyChild,
  initOfNamespace,
  isRunning,
  type MarkedProcess,
  mountNamespacePeers,
  type NetworkInterfaceUsage,
  networkUsage,
  type ProcessIdentity,
  processUsage,
  readBootId,
} from './process-table.ts';
export { removeTree, removeTreeScript } from './remove-tree.ts';
export { type ServiceOptions, outsideService } from './service-cgroup.ts';
export {
  exitCodeOfSignal,
  killExiting,
  killMarked,
  findSignal,
  parseSignal,
  sendSignal,
  signalGroup,
  stopProcessTrees,
  continueProcessTrees,
} from './signals.ts';
export { findCgroupRoots, findFreezer, freezeCgroup, thawCgroup, thawRecorded, whileFrozen } from './freeze.ts';
export { createSocketFactory } from './socket-factory.ts';
export { hasSystemd, systemctl, unitArgument, unitString } from './systemd.ts';
export { peerUid } from './tcp-sockets.ts';
export { findTool, isInstalled, missingPackages, toolEnvironment } from './tools.ts';
export { connectIfListening, listenPrivately, shortenSocketPath } from './unix-socket.ts';
export {
  type Unpacking,
  checksumTree,
  findUnmatchedName,
  inspectTree,
  countTreeEntries,
  isEmptyArchive,
  measureTree,
  packTree,
  syncTree,
  unpackTree,
} from './container-files/tree-archive.ts';
export { type TreeWriters, packInstant } from './container-files/tree-stage.ts';
export {
  type KeptId,
  type KeptIds,
  exchangeOwners,
  findKeptIds,
  isMountedWithoutKeptIds,
  keptIdMap,
  readExchangeRecord,
  recordNewDirectory,
  toVisibleUid,
} from './container-files/kept-ids.ts';
export {
  type TrashEntry,
  listTrash,
  listUnfinishedPurges,
  moveToTrash,
  purgeDirectory,
  readTrashRecord,
  recoverDirectory,
} from './container-files/volume-trash.ts';
export { readProgramActivity } from './container-files/program-activity.ts';
export { type SubordinateFiles, visitSubordinateFiles } from './container-files/subordinate-files.ts';
export { type UnlinkedFile, O_PATH, findUnlinkedFiles } from './unlinked-files.ts';
export {
  type UserNamespace,
  hasSubordinateIds,
  hasSubordinateRanges,
  canChangeOwners,
  isPrivilegedRoot,
  isInUserNamespace,
  isRootOfMachine,
  hasUserNamespaces,
  unshareCommand,
  ownerAttribute,
  subordinateIdsRemedy,
  usermodCommand,
  userName,
  userNamespaceOf,
} from './user-namespace.ts';
export { wildcardListeners } from './wildcard-listeners.ts';
export { machineTaskCount, readGrantableLimits, readHardLimits, sharedTaskLimit } from './resource-limits.ts';

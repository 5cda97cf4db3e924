/**
 * The public API of the base package, which all other packages use: time, randomness, errors, logging, options and
 * other basics.
 */
export { AssertionFailure, assert, unreachable } from './assert.ts';
export { type AsyncQueue, createAsyncQueue } from './async/async-queue.ts';
export { type Backoff, type BackoffOptions, createBackoff } from './async/backoff.ts';
export { type EndStep, allEnded, endAfter, endAll } from './async/end-all.ts';
export { type Running, type TaskGroup, createTaskGroup } from './async/task-group.ts';
export { type KeyedLock, type Lock, createKeyedLock, createLock } from './async/lock.ts';
export { type Delays, type NextRound, type RepeatOptions, Wakeup, poll, repeat, retry, within } from './async/retry.ts';
export { type Pacer, createPacer, deferToEventLoop, yieldToEventLoop } from './async/pacer.ts';
export { atIterationEnd, behindPromises, withoutBatching } from './async/iteration-end.ts';
export { answerProgressProbes, hungAfterMs, watchProgress } from './async/progress-watchdog.ts';
export { linkSignals, withAnySignal } from './async/any-signal.ts';
export { unlessAborted } from './async/unless-aborted.ts';
export {
  type Check,
  type CommandContext,
  type Round,
  type WaitContext,
  type WaitMonitor,
  findLastingProblem,
  showWhile,
  withoutInterruption,
  waitFor,
  waitUntil,
} from './async/wait-until.ts';
export { type Account, ClientBudget } from './limits/client-budget.ts';
export { type BoundedMap, createBoundedMap, memoizeRecent, memoizedWeakly } from './cache/bounded-map.ts';
export { InFlightMap } from './cache/in-flight-map.ts';
export { createTtlCache } from './cache/ttl-cache.ts';
export {
  type Option,
  type OptionTable,
  type OptionValues,
  describeOptions,
  environmentName,
  parseBoolean,
  parseOptions,
} from './config/options.ts';
export { findUnknownOptions } from './config/unknown-options.ts';
export { writeFileAtomically, writeFileDurably } from './disk/atomic-file.ts';
export { crc32, crc32FromTables } from './crc32.ts';
export { followFile } from './disk/follow-file.ts';
export { writeOutputFile } from './disk/output-file.ts';
export { removeIfEmpty, removeOwnTree } from './disk/remove-tree.ts';
export { sizeText } from './disk/size-text.ts';
export { syncDirectory } from './disk/sync-directory.ts';
export {
  OperatingError,
  errorCodeOf,
  errorMessageOf,
  explainsItself,
  markHandled,
  tolerate,
  tolerateAsync,
} from './errors.ts';
export {
  isJsonNumber,
  mayHaveLargeInteger,
  parseExactJson,
  parseUnboundedJson,
  stringifyExactJson,
  stringifyUnboundedJson,
  toJsonNumber,
} from './exact-json.ts';
export { rewriteJson } from './rewrite-json.ts';
export { redact } from './observability/redact.ts';
export { maxFileDescriptors } from './file-descriptors.ts';
export { importModule } from './import-module.ts';
export { type JsonObject, isRecord, recordsInList, stringOrEmpty } from './is-record.ts';
export { countInterimResponses, limitInterimResponses } from './limits/interim-responses.ts';
export { createLineSplitter, readLogLines } from './limits/line-splitter.ts';
export { ByteCollector, readBytes, readTail } from './limits/read-bytes.ts';
export { limitStalls } from './limits/stall-limit.ts';
export {
  type AddressHolder,
  type TargetCheck,
  type TargetTrust,
  allowedAddresses,
  checkName,
  checkedDial,
  isOwnAddress,
  targetRefusal,
} from './net/chosen-targets.ts';
export { type BudgetLease, connectionBudget, createConnectionBudget } from './net/connection-budget.ts';
export {
  type Dial,
  type DialOptions,
  type DialTarget,
  type NetworkAccess,
  type Suspects,
  dialRemote,
  dialResolved,
  dialTcp,
  isHostAndPort,
  resolveRemoteAddresses,
  ownNetwork,
  underHttps,
} from './net/dial.ts';
export { findForbiddenAddress, forbiddenAddressHeader } from './net/forbidden-address.ts';
export {
  type IpFamily,
  type IpRange,
  type Ipv4Range,
  canonicalAddress,
  cidrsOverlap,
  ipAddressIn,
  ipFamilyOf,
  ipNumber,
  ipText,
  ipv4Number,
  ipv4Text,
  isInRanges,
  parseIpRange,
  parseIpv4Range,
  shortIpv6,
} from './net/ip-range.ts';
export { joinSockets } from './net/join-sockets.ts';
export {
  apiListenBacklog,
  clientKeyForAddress,
  limitConnections,
  tlsHandshakeTimeoutMs,
} from './net/limit-connections.ts';
export { type ResolverSettings, formatResolverFile, parseResolverFile } from './net/resolv-conf.ts';
export { isForbiddenTarget, isLoopbackAddress } from './net/special-addresses.ts';
export { emitFromSharedBuffer } from './net/shared-read-buffer.ts';
export { countSpentBytes } from './net/spent-buffers.ts';
export { type Warn, limitedWarnings } from './observability/limited-warnings.ts';
export { type LogFields, type LogLevel, type Logger, logLevels, silentLogger } from './observability/logger.ts';
export { createLogger } from './observability/logging.ts';
export { publicKeyHash } from './pki/public-key-hash.ts';
export { type Randomness, seededRandomness, systemRandomness } from './randomness.ts';
export { createAdaptiveTimeout } from './time/adaptive-timeout.ts';
export { type Clock, type Timer, sleep, systemClock } from './time/clock.ts';
export { durationMs, durationProblem } from './time/duration.ts';
export { startTimer, timeoutSignal } from './time/long-timer.ts';
export { type ManualClock, createManualClock } from './time/manual-clock.ts';
export { untilSharedMoment } from './time/timer-coalescing.ts';
export { decodeUtf8 } from './utf8.ts';
export { homeDirectory } from './disk/home-directory.ts';
export { type MachineMount, parseMounts } from './mount-table.ts';
export { type ResourceLimits, readResourceLimits } from './limits/cgroup-limits.ts';
export { findTemporaryDirectory } from './disk/temporary-directory.ts';
export { explainSystemError } from './system-errors.ts';
export { shellQuote, shellWord } from './shell-word.ts';
export { blankControlCharacters, escapeControlCharacters, jsonText, printableLines, textTable } from './text-table.ts';

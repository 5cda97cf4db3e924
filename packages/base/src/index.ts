/** Code that all packages share: time, randomness, errors, logging, options and other basics. */
export { allEnded } from './async/all-ended.ts';
export { AssertionFailure, assert, unreachable } from './assert.ts';
export { type AsyncQueue, createAsyncQueue } from './async/async-queue.ts';
export { type BoundedMap, createBoundedMap } from './cache/bounded-map.ts';
export { type Backoff, type BackoffOptions, createBackoff } from './async/backoff.ts';
export { crc32, crc32FromTables } from './disk/crc32.ts';
export { type Clock, type Timer, sleep, systemClock } from './time/clock.ts';
export {
  type Dial,
  type DialOptions,
  type DialTarget,
  type NetworkAccess,
  dialTcp,
  ownNetwork,
  underHttps,
} from './net/dial.ts';
export { durationMs, durationProblem } from './time/duration.ts';
export { type EndStep, endAfter, endAll } from './async/end-all.ts';
export { OperatingError, codeOf, messageOf } from './errors.ts';
export { healthAddressOption } from './config/health-address.ts';
export { joinSockets } from './net/join-sockets.ts';
export { importModule } from './import-module.ts';
export {
  type IpFamily,
  type IpRange,
  ipAddressIn,
  ipFamilyOf,
  ipNumber,
  ipText,
  ipv4Number,
  ipv4Text,
  parseIpRange,
  shortIpv6,
} from './net/ip-range.ts';
export { type Ipv4Range, parseIpv4Range } from './net/ipv4-range.ts';
export { type Warn, limitedWarnings } from './observability/limited-warnings.ts';
export {
  type LogFields,
  type LogLevel,
  type Logger,
  type LoggerOptions,
  createLogger,
  logLevels,
  silentLogger,
} from './observability/logging.ts';
export { type RememberedAnswers, type Remembering, rememberedAnswers } from './cache/ttl-cache.ts';
export { startTimer, timeoutSignal } from './time/long-timer.ts';
export { type ManualClock, createManualClock } from './time/manual-clock.ts';
export {
  type BooleanOption,
  type IntegerOption,
  type ListOption,
  type Option,
  type OptionTable,
  type OptionValues,
  type ParseInput,
  type StringOption,
  describeOptions,
  environmentName,
  parseOptions,
} from './config/options.ts';
export { type Randomness, seededRandomness, systemRandomness } from './randomness.ts';
export { type ResolverSettings, formatResolverFile, parseResolverFile } from './net/resolv-conf.ts';
export type { Running } from './async/running.ts';
export { untilSharedMoment } from './time/timer-coalescing.ts';
export { isForbiddenTarget, isLoopbackAddress } from './net/special-addresses.ts';
export { syncDirectory } from './disk/sync-directory.ts';
export { type TaskGroup, createTaskGroup } from './async/task-group.ts';
export { atTurnEnd, behindPromises, withoutGathering } from './async/turn-end.ts';
export { unlessAborted } from './async/unless-aborted.ts';

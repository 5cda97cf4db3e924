/** Code that all packages share: time, randomness, errors, logging, options and other basics. */
export { allEnded } from './all-ended.ts';
export { AssertionFailure, assert, unreachable } from './assert.ts';
export { type AsyncQueue, createAsyncQueue } from './async-queue.ts';
export { type BoundedMap, createBoundedMap } from './bounded-map.ts';
export { type Backoff, type BackoffOptions, createBackoff } from './backoff.ts';
export { crc32, crc32FromTables } from './crc32.ts';
export { type Clock, type Timer, sleep, systemClock } from './clock.ts';
export {
  type Dial,
  type DialOptions,
  type DialTarget,
  type NetworkAccess,
  dialTcp,
  ownNetwork,
  underHttps,
} from './dial.ts';
export { durationMs, durationProblem } from './duration.ts';
export { type EndStep, endAfter, endAll } from './end-all.ts';
export { OperatingError, codeOf, messageOf } from './errors.ts';
export { healthAddressOption } from './health-address.ts';
export { joinSockets } from './join-sockets.ts';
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
} from './ip-range.ts';
export { type Ipv4Range, parseIpv4Range } from './ipv4-range.ts';
export { type Warn, limitedWarnings } from './limited-warnings.ts';
export {
  type LogFields,
  type LogLevel,
  type Logger,
  type LoggerOptions,
  createLogger,
  logLevels,
  silentLogger,
} from './logging.ts';
export { type RememberedAnswers, type Remembering, rememberedAnswers } from './remembered-answers.ts';
export { startTimer, timeoutSignal } from './long-timer.ts';
export { type ManualClock, createManualClock } from './manual-clock.ts';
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
} from './options.ts';
export { type Randomness, seededRandomness, systemRandomness } from './randomness.ts';
export { type ResolverSettings, formatResolverFile, parseResolverFile } from './resolver-file.ts';
export type { Running } from './running.ts';
export { untilSharedMoment } from './shared-moments.ts';
export { isForbiddenTarget, isLoopbackAddress } from './special-addresses.ts';
export { syncDirectory } from './sync-directory.ts';
export { type TaskGroup, createTaskGroup } from './task-group.ts';
export { atTurnEnd, behindPromises, withoutGathering } from './turn-end.ts';
export { unlessAborted } from './unless-aborted.ts';

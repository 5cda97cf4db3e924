/**
 * Relieves the disk of the built-in provisioner's volumes before node-pressure eviction sees a shortage. It removes
 * unused images, then purges the trash, and then suspends the claim whose growth has caused the shortage.
 *
 * Suspending a claim frees nothing, so the disk stays below its threshold. To keep the node usable for everybody else,
 * only a fifth of the threshold applies until the shortage ends. That holds even if the claim is deleted: its files stay
 * in the trash until other writers, such as the store or a pod, reach the lowered threshold.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { type Pod, claimOfDirectory, isCleanupPod, suspendedClaimRemedy } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import {
  type NextRound,
  errorMessageOf,
  repeat,
  unlessAborted,
  withAnySignal,
  within,
  writeFileDurably,
} from '@flotilla/base';
import { listTrash } from '@flotilla/linux';
import type { PodUse } from './order.ts';
import type { Threshold } from './thresholds.ts';
import { isCritical } from '../pod/pod-source.ts';
import type { DiskUsage } from '../stats/machine-usage.ts';
import { type DirectorySize, GrowthHistory, type Level } from './growth.ts';
import { type DiskResource, type Levels, diskResources, findLevels, isSameDisk, isShort } from './levels.ts';
import { type Suspensions, markName } from '../volume/suspensions.ts';
import { type TrashPurge, type TrashPurgeOptions, createTrashPurge } from './trash-purge.ts';

/** The services of node-pressure eviction that the guard uses. */
export interface DiskRelief {
  readImageDisk(): Promise<DiskUsage | undefined>;
  removeUnusedImages(): Promise<void>;
  /** Returns the running pod that uses most ephemeral storage. */
  findLargestPod(resource: DiskResource): Promise<PodUse | undefined>;
  /** Resolves when the pod has terminated, or a timeout has passed. */
  evict(pod: Pod, message: string): Promise<void>;
}

export interface DiskGuardOptions extends TrashPurgeOptions {
  readonly thresholds: readonly Threshold[];
  readonly suspensions: Suspensions;
  /** A file on the kubelet's disk that holds the space which a cleanup pod needs to start on a full disk. */
  readonly reserveFile: string;
  readDisk(): DiskUsage;
  listDirectories(): readonly string[];
  measure(path: string, resource: DiskResource, signal: AbortSignal): Promise<number>;
  podsUsing(directory: string, signal: AbortSignal): Promise<readonly Pod[]>;
  /** Called after each check with the suspended directories outside the trash. */
  onSuspended?(directories: readonly string[]): void;
}

interface Investigation {
  readonly levels: Levels;
  readonly culprits: readonly string[];
}

const investigationWaitMs = 10_000;
const sampleTimeoutMs = 120_000;
const checkOverdueMs = 60_000;
const checkIntervalMs = 2_000;
const idleIntervalMs = 10_000;
const loweredFactor = 0.2;
/** Suspensions end a little above the threshold, because the eviction of a claim's pods frees a little itself. */
const recoveredFactor = 1.1;
const reserveBytes = 4 * 2 ** 20;

export class DiskGuard {
  readonly #options: DiskGuardOptions;
  readonly #trash: TrashPurge;
  readonly #histories = { bytes: new GrowthHistory(), inodes: new GrowthHistory() };
  /** The directories that are suspended or resumed, including those in the trash. */
  #marked: readonly string[] = [];
  #investigation: Promise<Investigation> | undefined;
  #isShortageInvestigated = false;
  #overdueAtMs = Infinity;
  #hasImages = true;
  #fillingNamespace: string | undefined;
  /** The state in which the last check left the disk. If it is `short`, the guard has done all that it can. */
  #outcome: 'relieved' | 'short' | 'failed' = 'relieved';

  constructor(options: DiskGuardOptions) {
    this.#options = options;
    this.#trash = createTrashPurge(options);
  }

  get hasBlamedClaim(): boolean {
    return this.#marked.length > 0;
  }

  /** Returns the amounts above the thresholds, which are negative in a shortage and infinite without a limit. */
  readSpare(): Readonly<Record<DiskResource, number>> {
    const { bytes, inodes } = this.#levels();
    return { bytes: bytes.available - bytes.threshold, inodes: inodes.available - inodes.threshold };
  }

  #levels(disk = this.#options.readDisk()): Levels {
    return findLevels(disk, this.#options.thresholds, { hasImages: this.#hasImages });
  }

  /** Returns true if this disk is short, but node-pressure eviction must leave the shortage to the guard. */
  handles(disk: DiskUsage): boolean {
    const levels = this.#levels(disk);
    if (this.#outcome === 'failed' || !isShort(levels) || this.#isIdle()) return false;
    if (!isSameDisk(this.#options.readDisk(), disk)) return false;
    if (!isShort(levels, this.#factor())) return true;
    if (this.#options.clock.monotonicMs() >= this.#overdueAtMs) return false;
    return this.#outcome === 'relieved' || !this.#trash.isEmpty();
  }

  releaseReserve(): void {
    rmSync(this.#options.reserveFile, { force: true });
  }

  async run(relief: DiskRelief, signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.#options;
    const warning = { logger, message: 'failed to check the disk of the volumes' };
    const round = async (): Promise<NextRound> => {
      try {
        await this.check(relief, signal);
        return { delayMs: this.#isIdle() ? idleIntervalMs : checkIntervalMs };
      } catch (error) {
        this.#outcome = 'failed';
        this.#isShortageInvestigated = false;
        throw error;
      }
    };
    await repeat(round, { clock, signal, periodMs: idleIntervalMs, warning });
  }

  async check(relief: DiskRelief, signal: AbortSignal): Promise<void> {
    const { suspensions, reserveFile, clock } = this.#options;
    this.#overdueAtMs = clock.monotonicMs() + checkOverdueMs;
    await this.#trash.purgeExpired();
    const hasRecovered = !isShort(this.#levels(), recoveredFactor);
    if (hasRecovered) for (const directory of this.#marked) suspensions.set(directory, undefined);
    this.#readMarks();
    // A shortage that began after `levels` were read has not been investigated, and is left to the next check.
    const investigation = await this.#investigate(relief, signal);
    const { levels, culprits } = investigation ?? { levels: this.#levels(), culprits: [] };
    const isStillShort = (): boolean => isShort(levels, this.#factor()) && isShort(this.#levels(), this.#factor());
    const hasDataAtStake = isStillShort() && (culprits.length > 0 || !this.#trash.isEmpty());
    if (this.#hasImages && hasDataAtStake) await relief.removeUnusedImages();
    if (isStillShort()) await this.#trash.purgeOnly(() => !signal.aborted && isStillShort(), this.#marked);
    if (isStillShort()) await this.#trash.purgeWhile(() => !signal.aborted && isStillShort(), this.#fillingNamespace);
    signal.throwIfAborted();
    const blamed = isStillShort() ? culprits : [];
    for (const directory of blamed) suspensions.set(directory, 'suspended');
    await this.#stopSuspendedPods(blamed, relief, signal);
    if (blamed.length > 0) this.#forgetGrowth();
    this.#readMarks();
    this.#options.onSuspended?.(this.#listSuspended());
    this.#outcome = isStillShort() ? 'short' : 'relieved';
    this.#isShortageInvestigated = investigation !== undefined && this.#outcome === 'short';
    if (hasRecovered && this.readSpare().bytes > 4 * reserveBytes && !existsSync(reserveFile) && !this.#isIdle())
      await writeFileDurably(reserveFile, randomBytes(reserveBytes));
  }

  #isIdle(): boolean {
    return this.#options.listDirectories().length === 0 && this.#trash.isEmpty();
  }

  #factor(): number {
    return this.hasBlamedClaim ? loweredFactor : 1;
  }

  #readMarks(): void {
    const { suspensions, listDirectories, root } = this.#options;
    const present = [...listDirectories(), ...listTrash(root).map(({ directory }) => directory)];
    const marked = present.filter((directory) => suspensions.get(directory));
    const [before, after] = [this.#marked.map(markName), marked.map(markName)];
    for (const name of before.filter((one) => !after.includes(one))) suspensions.set(name, undefined);
    if (after.some((name) => !before.includes(name))) this.#forgetGrowth();
    this.#marked = marked;
  }

  #listSuspended(): readonly string[] {
    const { suspensions, listDirectories } = this.#options;
    return listDirectories().filter((directory) => suspensions.get(directory) === 'suspended');
  }

  /** Keeps a claim from being blamed twice for the same growth. */
  #forgetGrowth(): void {
    for (const resource of diskResources) this.#histories[resource].clear();
  }

  /** Returns undefined if measuring is slow. It then continues for a later check, so that purging need not wait. */
  async #investigate(relief: DiskRelief, signal: AbortSignal): Promise<Investigation | undefined> {
    const levels = this.#levels();
    const running =
      this.#investigation ?? this.#findCulprits(levels, relief, signal).then((culprits) => ({ levels, culprits }));
    this.#investigation = undefined;
    const result = await within(running, { clock: this.#options.clock, timeoutMs: investigationWaitMs });
    if (!result) this.#investigation = running;
    return result;
  }

  /** Takes the samples that are due, and returns the volume directories that they blame for a shortage. */
  async #findCulprits(levels: Levels, relief: DiskRelief, signal: AbortSignal): Promise<readonly string[]> {
    const culprits: (string | undefined)[] = [];
    for (const resource of diskResources) {
      const level = { ...levels[resource], threshold: levels[resource].threshold * this.#factor() };
      const isBelow = level.available < level.threshold;
      const isDue = this.#histories[resource].isSampleDue(level) || (isBelow && !this.#isShortageInvestigated);
      if (level.threshold === 0 || !isDue) continue;
      const imageDisk = await relief.readImageDisk();
      this.#hasImages = isSameDisk(this.#options.readDisk(), imageDisk);
      const { directory, loss } = await this.#sample(resource, level, signal);
      if (!isBelow) continue;
      culprits.push(directory);
      const largest =
        directory !== undefined || this.#trash.isEmpty() ? undefined : await relief.findLargestPod(resource);
      const filler = largest && largest.used >= loss / 2 ? largest.pod.metadata : claimOfDirectory(directory ?? '');
      this.#fillingNamespace = filler?.namespace;
    }
    return this.#options.listDirectories().filter((directory) => culprits.includes(directory));
  }

  /**
   * Measures the trash too, so that a namespace is also blamed for files that it writes and then deletes. Namespaces
   * are measured concurrently, so that none can use up the time of another.
   */
  async #measureAll(resource: DiskResource, signal: AbortSignal) {
    const { root, listDirectories, measure, logger } = this.#options;
    const sizes = new Map<string, DirectorySize & { readonly name: string }>();
    const names = [...listDirectories(), ...listTrash(root).map(({ directory }) => directory)];
    const measureNamespace = async (namespace: string | undefined, own: AbortSignal): Promise<void> => {
      for (const name of names.filter((one) => claimOfDirectory(one)?.namespace === namespace)) {
        const path = join(root, name);
        try {
          // The namespace keeps a reused inode from hiding another tenant's growth.
          const id = `${statSync(path).ino} ${namespace}`;
          sizes.set(id, { name, namespace, size: undefined });
          sizes.set(id, { name, namespace, size: await unlessAborted(measure(path, resource, own), own) });
        } catch (error) {
          if (existsSync(path)) logger.warn('failed to measure a volume', { path, reason: errorMessageOf(error) });
        }
      }
    };
    const namespaces = new Set(names.map((name) => claimOfDirectory(name)?.namespace));
    // Node.js warns if many programs listen to one signal.
    await Promise.all([...namespaces].map((namespace) => measureNamespace(namespace, AbortSignal.any([signal]))));
    return sizes;
  }

  async #sample(resource: DiskResource, level: Level, signal: AbortSignal) {
    const timeout = new AbortController();
    const timer = this.#options.clock.after(sampleTimeoutMs, () => timeout.abort());
    const sizes = await withAnySignal([signal, timeout.signal], (either) => this.#measureAll(resource, either)).finally(
      () => timer.cancel(),
    );
    signal.throwIfAborted();
    // A later sample must not see a loss whose growth is already part of these sizes.
    const available =
      level.available < level.threshold
        ? level.available
        : Math.min(level.available, this.#levels()[resource].available);
    const { id, loss } = this.#histories[resource].add({ ...level, available }, sizes);
    return { directory: sizes.get(id ?? '')?.name, loss };
  }

  /** @param blamed the directories that have just grown, whose cleanup pods are stopped too */
  async #stopSuspendedPods(blamed: readonly string[], relief: DiskRelief, signal: AbortSignal): Promise<void> {
    const { podsUsing, record } = this.#options;
    for (const directory of this.#listSuspended()) {
      const claim = claimOfDirectory(directory) ?? { name: directory };
      const message = `Claim ${nameKey(claim)} has filled the disk. Its data is kept: ${suspendedClaimRemedy(claim)}`;
      const hasGrown = blamed.includes(directory);
      if (hasGrown) record({ type: 'Warning', reason: 'ClaimSuspended', message });
      const pods = (await podsUsing(directory, signal)).filter(
        (pod) => !isCritical(pod) && (hasGrown || !isCleanupPod(pod)),
      );
      await Promise.all(pods.map((pod) => relief.evict(pod, message)));
    }
  }
}

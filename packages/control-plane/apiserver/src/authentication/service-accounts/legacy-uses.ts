/**
 * Records the date of a legacy token's last use in a label on its Secret, so that a controller can clean up unused
 * tokens. A request only notes the use in memory. The label is written in the background, so a slow or failed write
 * does not affect the request.
 */
import { type Kind, type Secret, formatDate, legacyTokenLabels, legacyTokenTracking, secrets } from '@flotilla/api';
import { type Clock, Wakeup, createBoundedMap, errorMessageOf, repeat } from '@flotilla/base';
import { buildMergePatchWrite } from '../../registry/own-writes.ts';
import { type Data, type Keeping, keepSystemConfigMap } from '../../registry/system-config-map.ts';

const dayMs = 86_400_000;
/** Minimum interval between two attempts to write the last-used label of the same Secret. */
const labelIntervalMs = 60_000;
/**
 * Maximum number of Secrets that are queued for a label update. If the queue is full, a use is dropped, and a later use
 * of the token is recorded instead.
 */
const waitingMax = 4096;

export interface LegacyUses {
  note(secret: Secret): void;
  /**
   * Writes the last-used labels on the Secrets of legacy tokens, and maintains the ConfigMap that records when this
   * tracking began. Runs until the context's signal is aborted.
   */
  run(keeping: Keeping): Promise<void>;
}

export function legacyUses(clock: Clock): LegacyUses {
  /** The queued label updates, by Secret UID. Each entry has the Secret and the day on which its token was used. */
  const waiting = new Map<string, Use>();
  const notedAtMs = createBoundedMap<string, number>(waitingMax);
  const wakeup = new Wakeup();

  const writeLabels = (keeping: Keeping): Promise<void> => {
    const { signal } = keeping.context;
    const writeWaiting = async (): Promise<void> => {
      for (const [uid, use] of waiting) {
        waiting.delete(uid);
        if (!signal.aborted) await writeLabel(use, keeping);
      }
    };
    return repeat(writeWaiting, { clock, signal, periodMs: dayMs, wakeup });
  };
  const withSince = (present: Data): Data =>
    isDay(present['since'] ?? '') ? present : { ...present, since: formatDate(clock.wallMs()) };

  return {
    note(secret) {
      const { uid = '', labels } = secret.metadata;
      const [nowMs, lastUsed] = [clock.wallMs(), labels?.[legacyTokenLabels.lastUsed]];
      const day = formatDate(nowMs);
      // A last-used label with tomorrow's date is also left unchanged, because another API server's clock may already
      // be past midnight. Otherwise the two servers would keep overwriting each other's label.
      if (lastUsed === day || lastUsed === formatDate(nowMs + dayMs)) return;
      if (clock.monotonicMs() < (notedAtMs.get(uid) ?? -Infinity) + labelIntervalMs || waiting.size >= waitingMax)
        return;
      notedAtMs.set(uid, clock.monotonicMs());
      waiting.set(uid, { secret, day });
      wakeup.wake();
    },
    async run(keeping) {
      await Promise.all([writeLabels(keeping), keepSystemConfigMap(legacyTokenTracking.name, withSince, keeping)]);
    },
  };
}

interface Use {
  readonly secret: Secret;
  readonly day: string;
}

function isDay(text: string): boolean {
  const ms = Date.parse(text);
  return !Number.isNaN(ms) && formatDate(ms) === text;
}

async function writeLabel({ secret, day }: Use, { registry, context, logger }: Keeping): Promise<void> {
  const { namespace = '', name, uid } = secret.metadata;
  // Include the UID so that the patch fails if the Secret has been replaced by a new one with the same name.
  const patch = { metadata: { uid, labels: { [legacyTokenLabels.lastUsed]: day } } };
  try {
    await registry.write(buildMergePatchWrite({ kind: secrets as unknown as Kind, namespace, name }, patch), context);
  } catch (error) {
    if (context.signal.aborted) return;
    logger.warn('failed to record the last use of a legacy token', { namespace, name, error: errorMessageOf(error) });
  }
}

/**
 * Tracks the last-used date of legacy tokens in a label on their Secrets, so that a controller can clean up unused
 * ones. A request only records the use in memory: it never waits for the write, and never fails with it.
 */
import { type Kind, type Secret, formatDate, legacyTokenLabels, legacyTokenTracking, secrets } from '@flotilla/api';
import { type Clock, createBoundedMap, errorMessageOf, sleep } from '@flotilla/base';
import { buildMergePatchWrite } from '../../registry/own-writes.ts';
import { type Data, type Keeping, keepSystemConfigMap } from '../../registry/system-config-map.ts';

const dayMs = 86_400_000;
/** A Secret that still lacks today's label is tried again at a later use, but no sooner than this. */
const retryMs = 60_000;
/** Maximum number of Secrets waiting for their label. Further uses are dropped; the token's next use is recorded. */
const waitingMax = 4096;

export interface LegacyUses {
  note(secret: Secret): void;
  /**
   * Writes the labels, and maintains the ConfigMap with the date when tracking began. Runs until the context's signal
   * is aborted.
   */
  run(keeping: Keeping): Promise<void>;
}

export function legacyUses(clock: Clock): LegacyUses {
  /** Uid of a Secret → the Secret, and the day of the use. */
  const waiting = new Map<string, Use>();
  const notedAtMs = createBoundedMap<string, number>(waitingMax);
  let noted = new AbortController();

  const writeLabels = async (keeping: Keeping): Promise<void> => {
    const { signal } = keeping.context;
    while (!signal.aborted) {
      noted = new AbortController();
      for (const [uid, use] of waiting) {
        waiting.delete(uid);
        if (!signal.aborted) await writeLabel(use, keeping);
      }
      await sleep(clock, dayMs, signal, noted.signal);
    }
  };
  const withSince = (present: Data): Data =>
    isDay(present['since'] ?? '') ? present : { ...present, since: formatDate(clock.wallMs()) };

  return {
    note(secret) {
      const { uid = '', labels } = secret.metadata;
      const [nowMs, lastUsed] = [clock.wallMs(), labels?.[legacyTokenLabels.lastUsed]];
      const day = formatDate(nowMs);
      // Another server's clock may be past midnight already. The two servers must not undo each other's label.
      if (lastUsed === day || lastUsed === formatDate(nowMs + dayMs)) return;
      if (clock.monotonicMs() < (notedAtMs.get(uid) ?? -Infinity) + retryMs || waiting.size >= waitingMax) return;
      notedAtMs.set(uid, clock.monotonicMs());
      waiting.set(uid, { secret, day });
      noted.abort();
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
  // The uid makes the patch fail on another Secret of the same name.
  const patch = { metadata: { uid, labels: { [legacyTokenLabels.lastUsed]: day } } };
  try {
    await registry.write(buildMergePatchWrite({ kind: secrets as unknown as Kind, namespace, name }, patch), context);
  } catch (error) {
    if (context.signal.aborted) return;
    logger.warn('failed to record the last use of a legacy token', { namespace, name, error: errorMessageOf(error) });
  }
}

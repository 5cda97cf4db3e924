/** Tells users about their Ingresses: the addresses in the status, and by events why one is not served as written. */
import { type Ingress, type IngressClass, deepEqual, ingresses } from '@flotilla/api';
import { type ApiClient, type EventRecorder, isConflict, isNotFound, isUnreachable } from '@flotilla/api-client';
import { ingressUrls } from '@flotilla/api/urls';
import { type Clock, messageOf } from '@flotilla/base';
import { classOf, ownIngresses, unservedMessage } from './routes/classes.ts';
import { conflictsOf } from './routes/table.ts';

export type EntryPoints = NonNullable<NonNullable<NonNullable<Ingress['status']>['loadBalancer']>['ingress']>;

interface Situation {
  readonly all: readonly Ingress[];
  readonly classes: readonly IngressClass[];
  readonly entryPoints: EntryPoints;
  /** A sentence for each address at which the controller can't listen. */
  readonly problems: readonly string[];
}

interface ReporterOptions {
  readonly client: ApiClient;
  readonly events: EventRecorder;
  readonly clock: Clock;
}

/** The time that another controller has to publish an address. ingress-nginx takes up to a minute. */
const foreignGraceMs = 90_000;
/** A warning is repeated before its event expires. */
const repeatMs = 30 * 60_000;

const shownBy = ({ status }: Ingress): EntryPoints => status?.loadBalancer?.ingress ?? [];

/** The function resolves to whether something is amiss, so that it should be called again later. Calls must not overlap. */
export function createReporter({ client, events, clock }: ReporterOptions): (now: Situation) => Promise<boolean> {
  /** The uids of the Ingresses whose status is this controller's. */
  let published = new Set<string | undefined>();
  /** Warning → when it was recorded. */
  const told = new Map<string, number>();
  let hasFailedWrites = false;

  const warn = (ingress: Ingress, event: { readonly reason: string; readonly message: string }): void => {
    const key = `${ingress.metadata.uid} ${event.message}`;
    if (told.has(key)) return;
    told.set(key, clock.monotonicMs());
    events.record(ingress, { type: 'Warning', ...event });
  };

  const publish = async (ingress: Ingress, entryPoints: EntryPoints): Promise<void> => {
    if (deepEqual(shownBy(ingress), entryPoints)) return;
    const next = { ...ingress, status: { loadBalancer: { ingress: entryPoints } } };
    try {
      await client.resource(ingresses).updateStatus(next);
      const [url] = ingressUrls(next);
      if (url) events.record(ingress, { type: 'Normal', reason: 'Sync', message: `Scheduled for sync: ${url}` });
    } catch (error) {
      // The Ingress has changed, so its next event repeats this write.
      if (isConflict(error) || isNotFound(error)) return;
      if (isUnreachable(error)) throw error;
      // The server may refuse every write to one Ingress, for example for its size. The others must still get their addresses.
      hasFailedWrites = true;
      warn(ingress, { reason: 'StatusNotWritten', message: `Failed to publish the address: ${messageOf(error)}` });
    }
  };

  return async ({ all, classes, entryPoints, problems }) => {
    for (const [key, atMs] of told) if (clock.monotonicMs() - atMs > repeatMs) told.delete(key);
    hasFailedWrites = false;
    const own = new Set(ownIngresses(all, classes));
    const others = all.filter((one) => !own.has(one));
    const released = others.filter(
      (one) => published.has(one.metadata.uid) && shownBy(one).length > 0 && deepEqual(shownBy(one), entryPoints),
    );
    published = new Set([...own, ...released].map(({ metadata }) => metadata.uid));
    for (const ingress of released) await publish(ingress, []);
    const conflicts = conflictsOf([...own]);
    for (const ingress of own) {
      const conflict = conflicts.get(ingress);
      // With an address, its URL would lead to the other Ingress's pods.
      await publish(ingress, conflict?.isTotal ? [] : entryPoints);
      for (const message of conflict?.messages ?? []) warn(ingress, { reason: 'RouteConflict', message });
      for (const message of problems) warn(ingress, { reason: 'ListenFailed', message });
      const ignored = Object.keys(ingress.metadata.annotations ?? {}).filter((key) =>
        key.includes('.ingress.kubernetes.io/'),
      );
      const message = `Flotilla's ingress controller ignores ${ignored.join(', ')}`;
      if (ignored.length > 0) warn(ingress, { reason: 'AnnotationsIgnored', message });
    }
    const unserved = others.filter((one) => shownBy(one).length === 0);
    for (const ingress of unserved) {
      const isYoung = clock.wallMs() - Date.parse(ingress.metadata.creationTimestamp ?? '') < foreignGraceMs;
      if (isYoung && classOf(ingress, classes)) continue;
      warn(ingress, { reason: 'IngressClassNotServed', message: unservedMessage(ingress, classes) });
    }
    return hasFailedWrites || unserved.length + problems.length + conflicts.size > 0;
  };
}

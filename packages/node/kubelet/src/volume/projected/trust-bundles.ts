/**
 * Reads the certificates of `clusterTrustBundle` projections. All pods of the node share one watch of the
 * ClusterTrustBundles, which runs only while a pod needs it.
 */
import {
  type ClusterTrustBundle,
  type VolumeProjection,
  clusterTrustBundles,
  compileLabelSelector,
  matchesLabels,
} from '@flotilla/api';
import { type Informer, createInformer } from '@flotilla/api-client';
import { OperatingError, type TaskGroup, createTaskGroup, timeoutSignal } from '@flotilla/base';
import type { ConfigWatchesOptions } from './config-watches.ts';

type Projection = NonNullable<VolumeProjection['clusterTrustBundle']>;

export interface PodTrustBundles {
  /**
   * Returns the projection's certificates in PEM format.
   * @throws OperatingError `TRUST_BUNDLE_MISSING`
   */
  read(projection: Projection, signal: AbortSignal): Promise<string>;
  close(): void;
}

/** Opens the bundles for one pod. After the first `read`, `changed` is called whenever any bundle changes. */
export type OpenTrustBundles = (changed: () => void) => PodTrustBundles;

const syncTimeoutMs = 10_000;

/** Returns the selected certificates without duplicates, and sorted, so that equal bundles give an equal file. */
export function selectTrustAnchors(bundles: readonly ClusterTrustBundle[], projection: Projection): string {
  const { name, signerName, labelSelector, optional = false } = projection;
  const requirements = labelSelector && compileLabelSelector(labelSelector);
  const selected = bundles.filter(({ metadata, spec }) =>
    name === undefined
      ? spec.signerName === signerName && requirements !== undefined && matchesLabels(requirements, metadata.labels)
      : metadata.name === name,
  );
  if (selected.length === 0 && !optional) {
    const message =
      name === undefined
        ? 'combination of signerName and labelSelector matched zero ClusterTrustBundles'
        : `ClusterTrustBundle "${name}" not found`;
    throw new OperatingError('TRUST_BUNDLE_MISSING', message);
  }
  const certificates = selected.flatMap(({ spec }) => pemCertificates(spec.trustBundle ?? ''));
  return [...new Set(certificates)].toSorted().join('');
}

/** Extracts the certificates from a text, and formats each in the same way. */
export function pemCertificates(text: string): readonly string[] {
  return [...text.matchAll(/-----BEGIN CERTIFICATE-----([\s\w+/=]*)-----END CERTIFICATE-----/g)].map(
    ([, body = '']) => {
      const lines = body.replace(/\s/g, '').replace(/.{1,64}/g, '$&\n');
      return `-----BEGIN CERTIFICATE-----\n${lines}-----END CERTIFICATE-----\n`;
    },
  );
}

export function createTrustBundles({ client, clock, logger }: ConfigWatchesOptions): OpenTrustBundles {
  let shared: { readonly informer: Informer<ClusterTrustBundle>; readonly group: TaskGroup; pods: number } | undefined;

  const follow = (changed: () => void) => {
    if (!shared) {
      const informer = createInformer(client, clusterTrustBundles, { clock, logger });
      shared = { informer, group: createTaskGroup(), pods: 0 };
      informer.start(shared.group);
    }
    const watch = shared;
    watch.pods++;
    const stop = watch.informer.onChange({ added: changed, updated: changed, deleted: changed });
    const leave = (): void => {
      stop();
      if (--watch.pods > 0) return;
      shared = undefined;
      void watch.group.close();
    };
    return { informer: watch.informer, leave };
  };

  return (changed) => {
    let followed: ReturnType<typeof follow> | undefined;
    return {
      async read(projection, signal) {
        const { informer } = (followed ??= follow(changed));
        if (!informer.hasSynced()) await informer.waitForSync(AbortSignal.any([signal, timeoutSignal(syncTimeoutMs)]));
        return selectTrustAnchors(informer.list(), projection);
      },
      close() {
        followed?.leave();
        followed = undefined;
      },
    };
  };
}

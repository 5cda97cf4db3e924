/**
 * Converts the settings of a running kubelet to Kubernetes' `KubeletConfiguration`, for the `/configz` endpoint. Keys
 * and certificates are never included.
 */
import type { Amount, Threshold } from './eviction/thresholds.ts';
import type { KubeletOptions } from './kubelet.ts';
import { defaultImageGcLimits } from './node/image-gc.ts';

export const kubeletDefaults = {
  maxPods: 110,
  nodeLeaseDurationSeconds: 40,
  authorizationMode: 'Webhook',
  anonymousAuth: false,
  seccompDefault: true,
} as const;

/**
 * Returns the kubelet's options as a `KubeletConfiguration`. Settings that are undefined are omitted when the result is
 * serialized as JSON.
 */
export function toKubeletConfiguration(options: KubeletOptions): object {
  const { server, dns, eviction, ownCertificates, imageGc = defaultImageGcLimits } = options;
  const hard = eviction?.thresholds.filter(({ graceMs }) => graceMs === 0) ?? [];
  const soft = eviction?.thresholds.filter(({ graceMs }) => graceMs > 0) ?? [];
  return {
    kind: 'KubeletConfiguration',
    apiVersion: 'kubelet.config.k8s.io/v1beta1',
    address: server.host,
    port: server.port,
    authentication: { anonymous: { enabled: server.anonymousAuth ?? kubeletDefaults.anonymousAuth } },
    authorization: { mode: server.authorizationMode ?? kubeletDefaults.authorizationMode },
    rotateCertificates: ownCertificates?.client !== undefined,
    serverTLSBootstrap: ownCertificates?.serving !== undefined,
    clusterDNS: dns?.clusterDns,
    clusterDomain: dns?.clusterDomain,
    podCIDR: options.podCidr,
    staticPodPath: options.staticPodPath,
    maxPods: options.maxPods ?? kubeletDefaults.maxPods,
    nodeLeaseDurationSeconds: options.nodeLeaseDurationSeconds ?? kubeletDefaults.nodeLeaseDurationSeconds,
    cgroupsPerQOS: false,
    seccompDefault: options.seccompDefault ?? kubeletDefaults.seccompDefault,
    allowedUnsafeSysctls: options.allowedUnsafeSysctls,
    imageGCHighThresholdPercent: imageGc.imageGCHighThresholdPercent,
    imageGCLowThresholdPercent: imageGc.imageGCLowThresholdPercent,
    imageMinimumGCAge: durationText(imageGc.imageMinimumGCAgeMs),
    imageMaximumGCAge: durationText(imageGc.imageMaximumGCAgeMs),
    evictionHard: bySignal(hard, ({ below }) => amountText(below)),
    evictionSoft: bySignal(soft, ({ below }) => amountText(below)),
    evictionSoftGracePeriod: bySignal(soft, ({ graceMs }) => durationText(graceMs)),
    evictionMinimumReclaim: bySignal([...hard, ...soft], ({ reclaim }) => amountText(reclaim)),
    evictionMaxPodGracePeriod: eviction?.maxPodGraceSeconds,
    evictionPressureTransitionPeriod: eviction && durationText(eviction.pressureTransitionMs),
    shutdownGracePeriodByPodPriority: options.shutdownPeriods?.map(({ priority, graceSeconds }) => ({
      priority,
      shutdownGracePeriodSeconds: graceSeconds,
    })),
  };
}

function bySignal(thresholds: readonly Threshold[], text: (one: Threshold) => string): Record<string, string> {
  return Object.fromEntries(thresholds.map((one) => [one.signal, text(one)]));
}

function amountText(amount: Amount): string {
  return 'units' in amount ? String(amount.units) : `${Number((amount.fraction * 100).toPrecision(12))}%`;
}

function durationText(ms: number): string {
  return `${ms / 1000}s`;
}

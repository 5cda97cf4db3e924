/** Defines the keys under `kubelet` in a machine's config, and converts them to kubelet flags. */
import { durationMs } from '@flotilla/base';
import {
  type Parsed,
  type Report,
  type Schema,
  anyNumber,
  expanded,
  integer,
  list,
  mapping,
  optional,
  refined,
  someOf,
  text,
  withDefault,
} from '@flotilla/base/schema';
import type { PlannedKubeletOptions } from '@flotilla/cluster';
import { allowedSysctlsProblem } from '@flotilla/kubelet';

const quantityPattern = '\\d{1,15}(\\.\\d{1,9})?([KMGT]i|[mkMGT])?';
const percentPattern = '(100|\\d{1,2}(\\.\\d+)?)%';

/**
 * Returns a schema for a string that matches `pattern`. It also accepts a number, because YAML parses `cpu: 1` as a
 * number.
 */
function numberOrText(pattern: string, expected: string): Schema<string> {
  const schema = text(new RegExp(`^(${pattern})$`), expected);
  return expanded([schema, anyNumber], (value) => (typeof value === 'number' ? String(value) : value), schema);
}

const quantity = numberOrText(quantityPattern, 'a quantity such as 500m or 1Gi');
const threshold = numberOrText(
  `${quantityPattern}|${percentPattern}`,
  'a quantity or a percentage, such as 500Mi or 10%',
);

const period = text((value) => (durationMs(value) ?? -1) >= 0, 'a duration such as 1m30s');

const sysctlPattern = refined(text(/^/, 'the name of a sysctl, such as net.core.somaxconn'), (name) => {
  const problem = allowedSysctlsProblem([name]);
  return problem && `can't be used: ${problem}`;
});

type Amounts = Readonly<Record<string, string>>;

const resources = ['cpu', 'memory', 'ephemeral-storage'];
const signals = [
  'memory.available',
  'nodefs.available',
  'nodefs.inodesFree',
  'imagefs.available',
  'imagefs.inodesFree',
  'pid.available',
];

/** The default hard eviction thresholds, which are the same as in the Kubernetes kubelet. */
const defaultEvictionHard: Amounts = {
  'memory.available': '100Mi',
  'nodefs.available': '10%',
  'nodefs.inodesFree': '5%',
  'imagefs.available': '15%',
  'imagefs.inodesFree': '5%',
};

export const kubeletConfigSchema = mapping({
  /** The maximum number of pods on the node. The upper limit is 250 because a node's pod CIDR is a /24. */
  maxPods: optional(integer(1, 250)),
  kubeReserved: withDefault(someOf(resources, quantity), {}),
  systemReserved: withDefault(someOf(resources, quantity), {}),
  /** The hard eviction thresholds. An eviction signal that is omitted keeps its default threshold. */
  evictionHard: withDefault(someOf(signals, threshold), {}),
  evictionSoft: withDefault(someOf(signals, threshold), {}),
  evictionSoftGracePeriod: withDefault(someOf(signals, period), {}),
  evictionMaxPodGracePeriod: optional(integer(0, 86_400)),
  evictionMinimumReclaim: withDefault(someOf(signals, threshold), {}),
  allowedUnsafeSysctls: withDefault(list(sysctlPattern, { min: 0, max: 100 }), []),
});

type KubeletConfig = Parsed<typeof kubeletConfigSchema>;

export function checkKubeletConfig({ evictionSoft, evictionSoftGracePeriod }: KubeletConfig, report: Report): void {
  for (const signal of signals) {
    const [hasThreshold, hasPeriod] = [signal in evictionSoft, signal in evictionSoftGracePeriod];
    if (hasThreshold && !hasPeriod)
      report(['kubelet', 'evictionSoft', signal], 'needs a period in kubelet.evictionSoftGracePeriod');
    if (hasPeriod && !hasThreshold)
      report(['kubelet', 'evictionSoftGracePeriod', signal], 'needs a threshold in kubelet.evictionSoft');
  }
}

export function configuredKubeletOptions(config: KubeletConfig): PlannedKubeletOptions {
  const pairs = (amounts: Amounts, sign: '<' | '='): readonly string[] =>
    Object.entries(amounts).map((pair) => pair.join(sign));
  const { maxPods, evictionMaxPodGracePeriod } = config;
  return {
    ...(maxPods !== undefined && { 'max-pods': maxPods }),
    'allowed-unsafe-sysctls': config.allowedUnsafeSysctls,
    'kube-reserved': pairs(config.kubeReserved, '='),
    'system-reserved': pairs(config.systemReserved, '='),
    'eviction-hard': pairs({ ...defaultEvictionHard, ...config.evictionHard }, '<'),
    'eviction-soft': pairs(config.evictionSoft, '<'),
    'eviction-soft-grace-period': pairs(config.evictionSoftGracePeriod, '='),
    ...(evictionMaxPodGracePeriod !== undefined && { 'eviction-max-pod-grace-period': evictionMaxPodGracePeriod }),
    'eviction-minimum-reclaim': pairs(config.evictionMinimumReclaim, '='),
  };
}

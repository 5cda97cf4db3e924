/** Tests which values a machine's config accepts, and the kubelet flags that they become. */
import { checkDocument } from '@flotilla/base/schema';
import t from 'tap';
import { configuredKubeletOptions } from '../../dist/config/kubelet-config.js';
import { defaultMachineConfig, machineConfigSchema } from '../../dist/config/machine-config.js';

const problemsOf = (config: object): string =>
  checkDocument(machineConfigSchema, config)
    .problems.map(({ message }) => message)
    .join('\n');

t.test('each value in a config is accepted up to its limits, and rejected with an example beyond them', async (t) => {
  const addresses = (length: number) => Array.from({ length }, (_, i) => `203.0.113.${i + 1}`);
  const cases: readonly (readonly [(value: unknown) => object, readonly unknown[], readonly unknown[], string])[] = [
    [
      (cpu) => ({ kubelet: { kubeReserved: { cpu } } }),
      [1, 0.25, '500m', '2Gi'],
      ['x1', '1x', '1.', '10%', -1, true],
      'must be a quantity such as 500m or 1Gi',
    ],
    [
      (value) => ({ kubelet: { evictionHard: { 'memory.available': value } } }),
      [0, '1Mi', '100%', '99.25%'],
      ['100.5%', '%', '5%x'],
      'must be a quantity or a percentage, such as 500Mi or 10%',
    ],
    [
      (value) => ({ kubelet: { evictionSoftGracePeriod: { 'pid.available': value } } }),
      ['0s', '1m30s'],
      ['soon', '-1s'],
      'must be a duration such as 1m30s',
    ],
    [
      (name) => ({ kubelet: { allowedUnsafeSysctls: [name] } }),
      ['kernel.msg*'],
      [1],
      'must be the name of a sysctl, such as net.core.somaxconn',
    ],
    [(length) => ({ kubelet: { allowedUnsafeSysctls: Array(length).fill('net.*') } }), [0, 100], [101], '100'],
    [(length) => ({ externalAddresses: addresses(Number(length)) }), [0, 16], [17], '16'],
    [(manifests) => ({ manifests }), ['a'], [''], 'must be the path of a folder'],
  ];
  for (const [configWith, accepted, rejected, message] of cases) {
    for (const value of accepted) t.equal(problemsOf(configWith(value)), '', JSON.stringify(value));
    for (const value of rejected) t.match(problemsOf(configWith(value)), message, JSON.stringify(value));
  }
});

t.test('a default config sets no kubelet flag that has a default of its own, except the hard thresholds', async (t) => {
  t.strictSame(configuredKubeletOptions(defaultMachineConfig().kubelet), {
    'allowed-unsafe-sysctls': [],
    'kube-reserved': [],
    'system-reserved': [],
    'eviction-hard': [
      'memory.available<100Mi',
      'nodefs.available<10%',
      'nodefs.inodesFree<5%',
      'imagefs.available<15%',
      'imagefs.inodesFree<5%',
    ],
    'eviction-soft': [],
    'eviction-soft-grace-period': [],
    'eviction-minimum-reclaim': [],
  });
});

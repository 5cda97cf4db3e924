/** Tests which sysctls a pod may set, and the validation of the kubelet's sysctl allowlist. */
import t from 'tap';
import type { Pod } from '@flotilla/api';
import { allowedSysctlsProblem, findForbiddenSysctl } from '../../dist/container/config/sysctls.js';

t.test(
  "a pod may set safe and allowlisted sysctls, unless it shares the sysctl's namespace with the host",
  async (t) => {
    const cases: readonly (readonly [name: string, allowed: readonly string[], spec: object, problem: RegExp])[] = [
      ['net.ipv4.tcp_syncookies', [], {}, /^none$/],
      ['net/ipv4/tcp_syncookies', [], { hostIPC: true }, /^none$/],
      ['net.core.somaxconn', [], {}, /^forbidden sysctl: "net.core.somaxconn" not allowlisted: add it/],
      ['net.core.somaxconn', ['net/core/somaxconn'], {}, /^none$/],
      ['net.core.somaxconn', ['net.core.somax'], {}, /not allowlisted/],
      ['net/ipv4/conf/eth0.1/forwarding', ['net.ipv4.conf.eth0/1.*'], {}, /^none$/],
      ['kernel.msgmax', ['kernel.msg*'], { hostNetwork: true }, /^none$/],
      ['kernel.msgmax', ['kernel.msg*'], { hostIPC: true }, /not allowed with host ipc enabled$/],
      ['net.ipv4.tcp_syncookies', [], { hostNetwork: true }, /not allowed with host net enabled$/],
      ['vm.max_map_count', ['vm.*'], {}, /not known to be namespaced$/],
    ];
    for (const [name, allowed, spec, problem] of cases) {
      const pod = { spec: { ...spec, securityContext: { sysctls: [{ name, value: '1' }] } } } as unknown as Pod;
      t.match(findForbiddenSysctl(pod, allowed) ?? 'none', problem, `${name} with ${allowed.join()}`);
    }
  },
);

t.test('allowedSysctlsProblem accepts only well-formed patterns for namespaced sysctls', async (t) => {
  t.equal(allowedSysctlsProblem(['net.*', 'kernel.shm*', 'kernel.sem', 'fs/mqueue/*']), undefined);
  for (const pattern of ['kernel.*', 'vm.swappiness', 'kernel.semaphore'])
    t.match(allowedSysctlsProblem([pattern]), 'not known to be namespaced');
  for (const pattern of ['*', '', 'net.*.forwarding'])
    t.match(allowedSysctlsProblem([pattern]), 'neither the name of a sysctl');
});

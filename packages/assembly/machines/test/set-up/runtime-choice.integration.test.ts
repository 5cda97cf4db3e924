/** Tests the containerd checks of `init` and `join`, and when they suggest using containerd. */
import { onOwnSystem } from '../support/own-system.ts';
import { mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { createFiles } from '@flotilla/base/test/support/bench';
import { coverDirectory, standIn } from '@flotilla/linux/test/support/own-machine';
import { tryContainerdPod } from '@flotilla/runtime';
import { refusal, startCriServer } from '@flotilla/runtime/test/support/cri-server';
import t from 'tap';
import { runtimeProblems, suggestContainerd } from '../../dist/set-up/runtime-choice.js';
import { seLinuxProblems } from '../../dist/system/selinux.js';

t.test(
  "the runtime checks suggest a usable containerd, and reject one that has another cluster's pods",
  onOwnSystem,
  async (t) => {
    coverDirectory(t, '/opt', { 'cni/bin/ptp': '', 'cni/bin/host-local': '', 'cni/bin/loopback': '' });
    t.equal(await suggestContainerd(), undefined, 'there is none');
    const { directory, endpoint, answers } = await startCriServer(t);
    mkdirSync('/run/containerd');
    symlinkSync(join(directory, 'cri.sock'), '/run/containerd/containerd.sock');
    t.equal(await suggestContainerd(), undefined, 'it is not ready');
    answers.Status = () => ({ status: { conditions: [{ type: 'RuntimeReady', status: true }] } });
    t.match(await suggestContainerd(), '`--runtime containerd`');
    const runtime = { type: 'containerd', endpoint } as const;
    t.strictSame(await runtimeProblems(runtime, { isResumed: false }), []);

    const items = ['a', 'a', 'b', 'c', 'd'].map((name) => ({ metadata: { namespace: 'shop', name } }));
    answers.ListPodSandbox = () => ({ items });
    t.equal(await suggestContainerd(), undefined, 'it is in use');
    t.match(await runtimeProblems(runtime, { isResumed: false }), [
      'containerd holds pods of another cluster (shop/a, shop/b, shop/c and 1 more)',
    ]);
    t.strictSame(
      await runtimeProblems(runtime, { isResumed: true }),
      [],
      'the pods of an unfinished attempt are its own',
    );
  },
);

t.test('containerd is refused if it looks for the CNI plugins in another directory', onOwnSystem, async (t) => {
  coverDirectory(t, '/opt', { 'cni/bin/ptp': '', 'cni/bin/host-local': '', 'cni/bin/loopback': '' });
  const { endpoint, answers } = await startCriServer(t);
  const info = { config: JSON.stringify({ cni: { binDir: '/opt/elsewhere' } }) };
  answers.Status = () => ({ status: { conditions: [{ type: 'RuntimeReady', status: true }] }, info });
  t.match(await runtimeProblems({ type: 'containerd', endpoint }, { isResumed: false }), [
    'in /opt/elsewhere: set bin_dir = "/opt/cni/bin"',
  ]);
  const { signal } = new AbortController();
  t.equal(await tryContainerdPod(endpoint, signal), undefined);
  answers.RunPodSandbox = refusal('UNKNOWN', 'failed to find plugin "ptp"');
  t.match(await tryContainerdPod(endpoint, signal), 'failed to find plugin "ptp"');
});

t.test('containerd is refused if it would use a leftover CNI configuration', onOwnSystem, async (t) => {
  coverDirectory(t, '/opt', { 'cni/bin/ptp': '', 'cni/bin/host-local': '', 'cni/bin/loopback': '' });
  createFiles('/etc/cni/net.d', { '87-podman.conflist': '{}' });
  t.teardown(() => rmSync('/etc/cni/net.d/87-podman.conflist'));
  const { endpoint, answers } = await startCriServer(t);
  answers.Status = () => ({ status: { conditions: [{ type: 'RuntimeReady', status: true }] } });
  const runtime = { type: 'containerd', endpoint } as const;
  t.match(await runtimeProblems(runtime, { isResumed: false }), [/87-podman.conflist.*--cni-plugins/]);
  t.strictSame(await runtimeProblems(runtime, { isResumed: false, allowsCni: true }), []);
});

t.test('where SELinux is enforcing, a Node that systemd cannot run is a problem', onOwnSystem, async (t) => {
  standIn(t, 'systemd-run', 'exit 203');
  coverDirectory(t, '/sys/fs', { 'selinux/enforce': '0' });
  t.strictSame(seLinuxProblems(), []);
  coverDirectory(t, '/sys/fs', { 'selinux/enforce': '1' });
  t.match(seLinuxProblems(), [`systemd can't run ${process.execPath}`]);
  standIn(t, 'systemd-run', 'exit 0');
  t.strictSame(seLinuxProblems(), []);
});

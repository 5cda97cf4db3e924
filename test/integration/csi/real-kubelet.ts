/**
 * Checks on three test hosts that the CSI drivers receive the same calls from the real kubelet as from Flotilla's.
 * `RECORD=1` records the real kubelet's calls again.
 */
import { writeFileSync } from 'node:fs';
import type { Test } from 'tap';
import { joinRealKubelet } from '../../e2e/machines/kubeadm.ts';
import { type Machine, adminClient, printedJoinString, startMachine } from '../../e2e/machines/machines.ts';
import { busyboxImage } from '../../support/hosts/containers.ts';
import type { Host } from '../../support/hosts/host.ts';
import { openHosts } from '../../support/hosts/hosts.ts';
import { recordedTranscript, removeDrivers, runScenario, transcriptFile } from './scenario.ts';
import { type CsiNode, createDriverObjects } from './storage.ts';

function killAgent({ host, processOf }: Machine): CsiNode['restartKubelet'] {
  return async (meanwhile) => {
    const pid = String(processOf('agent')?.pid);
    await host.sh('kill -STOP "$1"', pid);
    await meanwhile();
    await host.sh('kill -KILL "$1"', pid);
  };
}

export async function compareWithRealKubelet(t: Test): Promise<void> {
  const hosts = await openHosts(t);
  const [first, second] = await Promise.all([hosts.add('on-sandbox'), hosts.add('on-containerd')]);
  const server = startMachine(first, 'init');
  await Promise.all([server.ready(), hosts.startContainerd(second)]);
  const api = await adminClient(hosts, server);
  const worker = startMachine(second, 'join', await printedJoinString(server), '--runtime', 'containerd');
  const [real] = await Promise.all([
    joinRealKubelet({ hosts, server: first, api }, 'on-real'),
    worker.ready(),
    createDriverObjects(api),
  ]);

  const run = async ({ name, path }: Host, image: string, restartKubelet: CsiNode['restartKubelet']) => {
    const node = {
      api,
      name,
      image,
      path,
      restartKubelet,
      kubeletDirectory: '/var/lib/kubelet',
      driverDirectory: '/var/lib/driver',
    };
    const transcript = await runScenario(t, node);
    await removeDrivers(node);
    return transcript;
  };
  const ofReal = run(real.host, busyboxImage, real.restart).then((transcript) => {
    if (process.env['RECORD'] === '1') writeFileSync(transcriptFile, `${JSON.stringify(transcript, undefined, 2)}\n`);
    return transcript;
  });
  const [expected, sandbox, containerd] = await Promise.all([
    ofReal,
    run(first, 'none', killAgent(server)),
    run(second, busyboxImage, killAgent(worker)),
  ]);
  t.strictSame(expected, recordedTranscript(), 'the recording is current');
  t.strictSame(sandbox, expected, 'in the sandbox');
  t.strictSame(containerd, expected, 'on containerd');
}

/** `flotilla volume export` and `import`. Messages go to standard error, because standard output may be the archive. */
import { OperatingError, systemClock } from '@flotilla/base';
import { readRunning } from '@flotilla/cluster';
import { type VolumeTransfer, exportVolume, importVolume } from '@flotilla/cluster/maintenance';
import { type KubeconfigChoice, chooseKubeconfig, stateOfKubeconfig } from './choose-cluster.ts';
import { withClient } from './with-client.ts';

export interface VolumeOptions extends KubeconfigChoice, Pick<VolumeTransfer, 'archive' | 'signal'> {
  readonly namespace: string;
  readonly name: string;
}

const report = (line: string): void => void process.stderr.write(`${line}\n`);

export async function runExport(options: VolumeOptions): Promise<void> {
  const { name, archive } = options;
  if (archive === '-' && process.stdout.isTTY)
    throw new OperatingError('INVALID_OPTIONS', 'an archive is not for a terminal: give -o FILE, or redirect it');
  await withTransfer(options, exportVolume);
  if (archive !== '-') report(`exported claim ${name} to ${archive}`);
}

export async function runImport(options: VolumeOptions & { readonly replace?: boolean }): Promise<void> {
  const { name, archive, replace = false } = options;
  if (archive === '-' && process.stdin.isTTY)
    throw new OperatingError('INVALID_OPTIONS', 'pipe an archive into this command');
  await withTransfer(options, (transfer) => importVolume(transfer, { replace }));
  report(`imported the archive into claim ${name}`);
}

function withTransfer(options: VolumeOptions, use: (transfer: VolumeTransfer) => Promise<void>): Promise<void> {
  const { namespace, name, archive, signal } = options;
  const kubeconfig = chooseKubeconfig(options);
  const state = stateOfKubeconfig(kubeconfig);
  if (!readRunning(state.running)) {
    const text = `${kubeconfig} does not point to a cluster that is up on this machine: choose one with --cluster NAME`;
    throw new OperatingError('NOT_UP', text);
  }
  return withClient(kubeconfig, (api) =>
    use({ api, claim: { namespace, name }, state, archive, signal, report, clock: systemClock }),
  );
}

/** Settles whether a machine that was set up before `--cni-plugins` existed uses the CNI configuration that it has. */
import { OperatingError, shellWord } from '@flotilla/base';
import { type MachineRecord, type StateDirectory, writeMachineRecord } from '@flotilla/cluster';
import { cniConfigFile } from '@flotilla/network';

/**
 * Records that a machine without a foreign CNI configuration uses none that appears later.
 * @throws OperatingError `PREFLIGHT_FAILED` if the machine has one. Using it would leave the pods without their firewall
 *   rules, and ignoring it would cut off a cluster that depends on those plugins, so a person must choose.
 */
export function settleCniChoice(state: StateDirectory, record: MachineRecord, cniDirectory: string): void {
  if (record.ignoresCni !== undefined) return;
  const file = cniConfigFile(cniDirectory);
  if (file === undefined) return writeMachineRecord(state, { ...record, ignoresCni: true });
  throw new OperatingError(
    'PREFLIGHT_FAILED',
    `the plugins of ${file} replace Flotilla's pod network and its firewall rules: to keep them, repeat \`flotilla ${shellWord(record.origin)}\` with --cni-plugins. ` +
      'Otherwise move that file away, and reboot so that all pods get the new network',
  );
}

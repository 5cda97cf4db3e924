/**
 * Adds the pod CIDR to firewalld's `trusted` zone, and removes it again. The change is made in both the runtime and the
 * permanent configuration. It therefore survives a reload without interruption, and does not itself need a reload,
 * which would discard the administrator's temporary rules.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { runProgram } from '@flotilla/base/child-process';
import { isInstalled, readJson, toolEnvironment, writeJson } from '@flotilla/linux';
import { runTool } from './run-tool.ts';

const zoneFile = '/etc/firewalld/zones/trusted.xml';
/**
 * The file that records that Flotilla added the pod CIDR to the zone. Without it the CIDR is never removed, so a CIDR
 * that the administrator added stays in its zone.
 */
const receiptFile = '/etc/firewalld/flotilla.json';

interface Receipt {
  readonly range: string;
  /**
   * The content of {@link zoneFile}, if that file was created only to add the pod CIDR. The file is deleted on cleanup
   * if it is still unchanged.
   */
  readonly createdZone?: string;
}

const isReceipt = (value: unknown): value is Receipt => typeof (value as Partial<Receipt> | null)?.range === 'string';

/**
 * Runs a `firewall-cmd` query and returns its output, or undefined if it exits with a non-zero code, which means "no".
 */
async function ask(...args: readonly string[]): Promise<string | undefined> {
  const { code, stdout } = await runProgram(['firewall-cmd', ...args], { env: toolEnvironment() });
  return code === 0 ? stdout.trim() : undefined;
}

/**
 * Returns true if firewalld's nftables rules assign the source range to a zone. `table` is the listing of firewalld's
 * table.
 */
export function hasZoneFor(range: string, table: string): boolean {
  return table.split('\n').some((rule) => rule.includes(`ip saddr ${range} `) && /(goto|jump) filter_IN_/.test(rule));
}

/**
 * Configures a running firewalld to accept traffic from the pod CIDR. `firewall-cmd` is slow, so it runs only if the
 * range is missing from the kernel's rules.
 * @returns a description of each change made
 * @throws OperatingError `NETWORK_SETUP_FAILED` if a command fails
 */
export async function trustInFirewalld(range: string): Promise<readonly string[]> {
  if (hasZoneFor(range, await runTool(['nft', 'list', 'table', 'inet', 'firewalld']))) return [];
  const zone = await ask('--permanent', `--get-zone-of-source=${range}`);
  const addition = [`--zone=${zone ?? 'trusted'}`, `--add-source=${range}`];
  if (zone === undefined) {
    const isCreated = !existsSync(zoneFile);
    await runTool(['firewall-cmd', '--state']);
    writeJson(receiptFile, { range } satisfies Receipt);
    await runTool(['firewall-cmd', '--permanent', ...addition]);
    if (isCreated) writeJson(receiptFile, { range, createdZone: readFileSync(zoneFile, 'utf8') } satisfies Receipt);
  }
  await runTool(['firewall-cmd', ...addition]);
  return [`firewall-cmd ${addition.join(' ')}`];
}

/**
 * Undoes {@link trustInFirewalld}, even while firewalld is stopped. Idempotent.
 * @throws OperatingError `NETWORK_SETUP_FAILED` if a command fails
 */
export async function distrustInFirewalld(): Promise<void> {
  const receipt = readJson(receiptFile, isReceipt);
  if (!receipt) return;
  const zoneText = existsSync(zoneFile) ? readFileSync(zoneFile, 'utf8') : '';
  const removal = ['--zone=trusted', `--remove-source=${receipt.range}`];
  const isPermanent = zoneText.includes(`"${receipt.range}"`);
  if (isInstalled('firewall-cmd') && (await ask('--state')) !== undefined) {
    if (isPermanent) await runTool(['firewall-cmd', '--permanent', ...removal]);
    if ((await ask(`--get-zone-of-source=${receipt.range}`)) === 'trusted') await runTool(['firewall-cmd', ...removal]);
  } else if (isPermanent && isInstalled('firewall-offline-cmd')) {
    await runTool(['firewall-offline-cmd', ...removal]);
  }
  const created = zoneText === receipt.createdZone ? [zoneFile, `${zoneFile}.old`] : [];
  for (const file of [...created, receiptFile]) rmSync(file, { force: true });
}

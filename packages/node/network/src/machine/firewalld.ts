/**
 * Puts the pods' range into firewalld's zone `trusted`, and takes it out again. The change is made in the running and in the permanent
 * configuration, so it survives a reload without a gap, and needs no reload, which would discard the administrator's temporary rules.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { runProgram } from '@flotilla/base/child-process';
import { isInstalled, readJson, toolEnvironment, writeJson } from '@flotilla/linux';
import { runTool } from './run-tool.ts';

const zoneFile = '/etc/firewalld/zones/trusted.xml';
/** This file exists while the range is in the zone because of Flotilla. A range that the administrator has put into a zone stays there. */
const receiptFile = '/etc/firewalld/flotilla.json';

interface Receipt {
  readonly range: string;
  /** The content of {@link zoneFile}, if that file exists only because of the range. */
  readonly createdZone?: string;
}

const isReceipt = (value: unknown): value is Receipt => typeof (value as Partial<Receipt> | null)?.range === 'string';

/** Returns the output of `firewall-cmd`, or undefined if its answer is "no". */
async function ask(...args: readonly string[]): Promise<string | undefined> {
  const { code, stdout } = await runProgram(['firewall-cmd', ...args], { env: toolEnvironment() });
  return code === 0 ? stdout.trim() : undefined;
}

/** True if the rules that firewalld has written into nftables give this source range a zone. */
export function hasZoneFor(range: string, table: string): boolean {
  return table.split('\n').some((rule) => rule.includes(`ip saddr ${range} `) && /(goto|jump) filter_IN_/.test(rule));
}

/**
 * Has a running firewalld accept the pods' traffic. `firewall-cmd` is slow, so it runs only if the kernel's rules lack the range.
 * @returns a line for each change
 * @throws OperatingError `NETWORK_SETUP_FAILED`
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

/** Undoes {@link trustInFirewalld}, also while firewalld is stopped. Idempotent. @throws OperatingError `NETWORK_SETUP_FAILED` */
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

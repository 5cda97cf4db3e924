/**
 * Adds the pod CIDR to firewalld's `trusted` zone, and removes it again. The change is made in both the runtime and the
 * permanent configuration. It therefore survives a reload without interruption, and does not itself need a reload,
 * which would discard the administrator's temporary rules.
 *
 * That zone lets pods' traffic be forwarded, but it would also open every port of the machine. So a rich rule rejects
 * their connections to the machine. It comes after the ports that are opened in the zone, and firewalld accepts replies
 * and connections to Services before it looks at any zone.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { shellWord } from '@flotilla/base';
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
  /** The rich rules that were added for the range. Versions before 0.3.0 added none. */
  readonly rules?: readonly string[];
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

const hasRejection = (range: string, table: string): boolean => table.includes(`ip saddr ${range} reject`);

/** A source of the zone is indented less than that of a rich rule. */
const isSourceIn = (zoneText: string, range: string): boolean => zoneText.includes(`\n  <source address="${range}"`);

const readZone = (): string => (existsSync(zoneFile) ? readFileSync(zoneFile, 'utf8') : '');

/**
 * Configures a running firewalld to forward traffic from the pod CIDR, and to accept it at the given TCP and UDP ports.
 * `firewall-cmd` is slow, so it runs only if something is missing from the kernel's rules.
 * @returns a description of each change made
 * @throws OperatingError `NETWORK_SETUP_FAILED` if a command fails
 */
export async function trustInFirewalld(
  range: string,
  ports: readonly number[],
  udpPorts: readonly number[] = [],
): Promise<readonly string[]> {
  const table = await runTool(['nft', 'list', 'table', 'inet', 'firewalld']);
  const earlier = readJson(receiptFile, isReceipt);
  const isOurs = earlier?.range === range && isSourceIn(readZone(), range);
  if (hasZoneFor(range, table) && (!isOurs || hasRejection(range, table))) return [];
  const zone = await ask('--permanent', `--get-zone-of-source=${range}`);
  const source = [`--zone=${zone ?? 'trusted'}`, `--add-source=${range}`];
  const changes = hasZoneFor(range, table) ? [] : [source];
  if (zone === undefined || isOurs) {
    const accepting = (protocol: string) => (port: number) =>
      `rule family="ipv4" source address="${range}" port port="${port}" protocol="${protocol}" accept`;
    const rules = [
      ...ports.map(accepting('tcp')),
      ...udpPorts.map(accepting('udp')),
      `rule priority="32767" family="ipv4" source address="${range}" reject`,
    ];
    const limits = ['--zone=trusted', ...rules.map((rule) => `--add-rich-rule=${rule}`)];
    const isCreated = !existsSync(zoneFile) || readZone() === earlier?.createdZone;
    await runTool(['firewall-cmd', '--state']);
    writeJson(receiptFile, { range, rules } satisfies Receipt);
    for (const change of [limits, ...(isOurs ? [] : [source])])
      await runTool(['firewall-cmd', '--permanent', ...change]);
    if (isCreated) writeJson(receiptFile, { range, rules, createdZone: readZone() } satisfies Receipt);
    changes.unshift(limits);
  }
  for (const change of changes) await runTool(['firewall-cmd', ...change]);
  return changes.map((change) => `firewall-cmd ${change.map(shellWord).join(' ')}`);
}

/**
 * Puts a link into the zone of the machine's uplink, so that the same rules apply to what other machines send through it.
 * The change is not permanent.
 * @returns a description of each change made
 * @throws OperatingError `NETWORK_SETUP_FAILED` if a command fails
 */
export async function shareZone(link: string, uplink: string): Promise<readonly string[]> {
  const rules = (await runTool(['nft', 'list', 'table', 'inet', 'firewalld'])).split('\n');
  const findZone = (name: string): string | undefined =>
    rules
      .filter((rule) => rule.includes(`iifname "${name}" `))
      .flatMap((rule) => /(?:goto|jump) filter_IN_(?!policy_)(\S+)/.exec(rule)?.[1] ?? [])[0];
  const zone = findZone(uplink);
  if (zone === undefined || findZone(link) === zone) return [];
  const change = ['firewall-cmd', `--zone=${zone}`, `--change-interface=${link}`];
  await runTool(change);
  return [change.join(' ')];
}

/**
 * Undoes {@link trustInFirewalld}, even while firewalld is stopped. Idempotent.
 * @throws OperatingError `NETWORK_SETUP_FAILED` if a command fails
 */
export async function distrustInFirewalld(): Promise<void> {
  const receipt = readJson(receiptFile, isReceipt);
  if (!receipt) return;
  const { range, rules = [] } = receipt;
  const zoneText = readZone();
  const ofRules = rules.length > 0 ? [['--zone=trusted', ...rules.map((rule) => `--remove-rich-rule=${rule}`)]] : [];
  const removals = [['--zone=trusted', `--remove-source=${range}`], ...ofRules];
  const permanent = zoneText.includes(`"${range}"`) ? removals : [];
  if (isInstalled('firewall-cmd') && (await ask('--state')) !== undefined) {
    for (const removal of permanent) await runTool(['firewall-cmd', '--permanent', ...removal]);
    const isActive = (await ask(`--get-zone-of-source=${range}`)) === 'trusted';
    for (const removal of isActive ? removals : ofRules) await runTool(['firewall-cmd', ...removal]);
  } else if (isInstalled('firewall-offline-cmd')) {
    for (const removal of permanent) await runTool(['firewall-offline-cmd', ...removal]);
  }
  const created = zoneText === receipt.createdZone ? [zoneFile, `${zoneFile}.old`] : [];
  for (const file of [...created, receiptFile]) rmSync(file, { force: true });
}

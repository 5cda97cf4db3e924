/**
 * Detects the machine's firewall, and builds the commands that open ports in it. Flotilla itself never opens a port to
 * the outside.
 */
import { shellWord } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { isInstalled, toolEnvironment } from '@flotilla/linux';

export type Firewall = 'ufw' | 'firewalld';

export interface PortRange {
  readonly protocol: 'tcp' | 'udp' | 'sctp';
  readonly port: number;
  /** The last port of a range. Default: `port`. */
  readonly endPort?: number;
}

/** Returns the firewall that is active on this machine, if it is ufw or firewalld. Requires root. */
export async function activeFirewall(): Promise<Firewall | undefined> {
  const outputOf = async (program: string, argument: string): Promise<string> =>
    isInstalled(program) ? (await runProgram([program, argument], { env: toolEnvironment() })).stdout : '';
  if ((await outputOf('ufw', 'status')).startsWith('Status: active')) return 'ufw';
  return (await outputOf('firewall-cmd', '--state')).startsWith('running') ? 'firewalld' : undefined;
}

/**
 * Returns the shell commands that open the given ports, both immediately and after a reboot.
 * @param from the IPv4 addresses or CIDRs that may connect. Default: any source
 */
export function commandsToOpen(firewall: Firewall, ports: readonly PortRange[], from?: readonly string[]): string[] {
  return firewall === 'ufw' ? ufwCommands(ports, from ?? ['any']) : firewalldCommands(ports, from);
}

function formatRange({ port, endPort }: PortRange, separator: string): string {
  return endPort === undefined ? String(port) : `${port}${separator}${endPort}`;
}

function ufwCommands(ports: readonly PortRange[], sources: readonly string[]): string[] {
  const protocols = [...new Set(ports.map(({ protocol }) => protocol))];
  return sources.flatMap((source) =>
    protocols.map((protocol) => {
      const list = ports.filter((one) => one.protocol === protocol).map((one) => formatRange(one, ':'));
      return source === 'any'
        ? `sudo ufw allow ${shellWord(list.join())}/${shellWord(protocol)}`
        : `sudo ufw allow from ${shellWord(source)} to any port ${shellWord(list.join())} proto ${shellWord(protocol)}`;
    }),
  );
}

function firewalldCommands(ports: readonly PortRange[], sources: readonly string[] | undefined): string[] {
  const richRule = (source: string, one: PortRange): string =>
    `--add-rich-rule=${shellWord(`rule family=ipv4 source address=${source} port port=${formatRange(one, '-')} protocol=${one.protocol} accept`)}`;
  const additions = sources?.flatMap((source) => ports.map((one) => richRule(source, one))) ?? [
    ports.map((one) => `--add-port=${formatRange(one, '-')}/${one.protocol}`).join(' '),
  ];
  return [...additions.map((flags) => `sudo firewall-cmd --permanent ${flags}`), 'sudo firewall-cmd --reload'];
}

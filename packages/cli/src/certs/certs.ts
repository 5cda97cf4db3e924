/**
 * Implements `flotilla certs`, which generates TLS certificates for the store and prints instructions for using them.
 */
import { isIP } from 'node:net';
import { OperatingError, shellWord } from '@flotilla/base';
import {
  type MemberHosts,
  type StoreCertificates,
  hasAuthority,
  makeStoreCertificates,
  peerName,
} from '@flotilla/cluster';

export interface CertsCommandOptions {
  /** The store members to generate certificates for, each as `NAME` or `NAME=HOST,…`. */
  readonly members: readonly string[];
  readonly directory: string;
  readonly clients: readonly string[];
  readonly days: string;
  readonly force: boolean;
  /** The current time, in milliseconds since the epoch. */
  readonly nowMs: number;
}

export const certsHelp = `
A member is NAME or NAME=HOST,…, with the host names and IP addresses at which clients and peers reach it (default:
localhost and 127.0.0.1). Without arguments, certificates are generated for the member "default" and the client "root".
When the CA is first created and no --client is given, a certificate for the client "root" is generated too.

Examples:
  flotilla certs                                         one member on this machine, and a client "root"
  flotilla certs a=10.0.0.1 b=10.0.0.2 c=10.0.0.3        three members, each on its own machine
  flotilla certs --client alice                          another client; with --client-cert-auth its name is the user name
  flotilla certs a=10.0.0.1 --force                      renew: running members use the new files at the next handshake

An existing CA in the directory is reused, so members and clients can be added later. Keep its key (ca.key) off the
members' machines: only this command needs it.
`;

/**
 * Generates the certificates, and returns the text to print.
 * @throws OperatingError `INVALID_OPTIONS` if a name, a host or `--days` is invalid
 * @throws OperatingError `CERTS_EXIST` if a certificate already exists and `force` is not set
 * @throws OperatingError `CA_UNUSABLE` if the existing CA cannot be used
 */
export async function runCerts(options: CertsCommandOptions): Promise<string> {
  const { directory, force, nowMs } = options;
  const problems: string[] = [];
  // If the user names only members or only clients, do not add the default member or client, so that their existing
  // certificates are kept. The exception is the first run, which creates the CA: it also adds the default client "root"
  // if no client is named.
  const isFirst = !hasAuthority(directory);
  const memberTexts = options.members.length === 0 && options.clients.length === 0 ? ['default'] : options.members;
  const members = memberTexts.map((member) => memberOf(member, problems));
  const clients =
    options.clients.length === 0 && (isFirst || options.members.length === 0) ? ['root'] : options.clients;
  for (const name of [...members.map((member) => member.name), ...clients]) {
    if (!/^[\w.-]+$/.test(name))
      problems.push(`"${name}" is not a valid name: use only letters, digits, dots, dashes and underscores`);
  }
  if (clients.includes(peerName))
    problems.push(`no client may be called ${peerName}: that name is reserved for the members' peer certificates`);
  if (new Set(members.map(({ name }) => name)).size < members.length) problems.push('a member is named twice');
  const days = Number(options.days);
  if (!Number.isInteger(days) || days < 1 || days > 3650)
    problems.push(`--days: "${options.days}" is not an integer from 1 to 3650`);
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  const unique = [...new Set(clients)];
  const made = await makeStoreCertificates({ directory, members, clients: unique, days, overwrite: force, nowMs });
  return text(made, days);
}

function memberOf(text: string, problems: string[]): MemberHosts {
  const [name = '', list] = text.split('=');
  if (list === undefined) return { name, hosts: ['localhost', '127.0.0.1'] };
  const hosts = list.split(',').map((host) => host.trim());
  for (const host of hosts) {
    const isHost = isIP(host) !== 0 || /^(\*\.)?[a-z0-9]([a-z0-9.-]*[a-z0-9])?$/i.test(host);
    if (!isHost) problems.push(`"${host}" of member ${name} is neither a host name nor an address`);
  }
  return { name, hosts };
}

function text({ authority, authorityIsNew, members, clients }: StoreCertificates, days: number): string {
  const rows: readonly (readonly [file: string, what: string])[] = [
    [
      authority.certificate,
      `the CA${authorityIsNew ? ', new' : ', reused'}: members and clients trust this certificate`,
    ],
    [authority.key, "the CA's key: keep it away from the members"],
    ...members.flatMap(({ name, server, peer }) => [
      [server.certificate, `member ${name}, for its clients`] as const,
      [peer.certificate, `member ${name}, for the other members`] as const,
    ]),
    ...clients.map(({ name, certificate }) => [certificate, `client ${name}`] as const),
  ];
  const width = Math.max(...rows.map(([file]) => file.length)) + 2;
  const first = clients[0];
  return [
    `Generated certificates that are valid for ${days} days. Each .crt has a matching .key file that only you can read:`,
    '',
    ...rows.map(([file, what]) => `  ${file.padEnd(width)}${what}`),
    '',
    ...members.flatMap(({ name, server, peer }) => [
      `Flags of member ${name}, with https:// in all of its URLs:`,
      '',
      `  --cert-file=${server.certificate} --key-file=${server.key} \\`,
      `  --trusted-ca-file=${authority.certificate} --client-cert-auth \\`,
      `  --peer-cert-file=${peer.certificate} --peer-key-file=${peer.key} \\`,
      `  --peer-trusted-ca-file=${authority.certificate} --peer-client-cert-auth \\`,
      `  --peer-cert-allowed-cn=${shellWord(peerName)}`,
      '',
    ]),
    ...(first
      ? [
          'A client:',
          '',
          `  etcdctl --endpoints=https://HOST:2379 --cacert=${shellWord(authority.certificate)} \\`,
          `    --cert=${shellWord(first.certificate)} --key=${shellWord(first.key)} endpoint health`,
        ]
      : []),
  ].join('\n');
}

/**
 * Generates HTTP load for the data path benchmarks: many small requests with wrk, or one large download or upload with
 * curl.
 */
import { until } from '@flotilla/base/test/support/until';
import { type Network, ingressHost } from './site.ts';

/** A URL that leads to the benchmark's pod, and the network from which a client requests it. */
export interface Endpoint {
  /** The network in which the client runs. */
  readonly from: Network;
  /** Scheme, address and port, without a trailing slash. */
  readonly url: string;
}

const hostHeader = ['--header', `Host: ${ingressHost}`];
const curl = ['curl', '--silent', '--show-error', '--fail', '--insecure', '--output', '/dev/null', ...hostHeader];

const runIn = ({ commands, enter }: Network, argv: readonly string[]): Promise<string> =>
  commands.sh('"$@"', ...enter, ...argv);

export function untilServes({ from: { commands, enter }, url }: Endpoint): Promise<void> {
  const argv = [...enter, ...curl, '--max-time', '5', `${url}/small`];
  return until(`${url} serves`, async () => (await commands.run(argv)).code, { equals: 0, pauseMs: 200 });
}

/**
 * Returns the requests a second for a file of 1 KiB, over 32 connections.
 * @throws Error if any request fails
 */
export async function measureRequestRate({ from, url }: Endpoint, seconds: number): Promise<number> {
  const flags = ['--threads=1', '--connections=32', '--timeout=30s', `--duration=${Math.ceil(seconds)}s`];
  const output = await runIn(from, ['wrk', ...flags, ...hostHeader, `${url}/small`]);
  if (/Non-2xx|Socket errors/.test(output)) throw new Error(`requests to ${url} failed:\n${output}`);
  return Number(/^Requests\/sec:\s*(\S+)/m.exec(output)?.[1]);
}

/** Returns the speed of one download, in MB/s. With TLS, curl uses HTTP/2, as browsers do. */
export async function measureDownload({ from, url }: Endpoint): Promise<number> {
  return Number(await runIn(from, [...curl, '--write-out', '%{speed_download}', `${url}/large`])) / 1e6;
}

/** Returns the speed of one upload of a file, in MB/s. */
export async function measureUpload({ from, url }: Endpoint, file: string): Promise<number> {
  const flags = ['--upload-file', file, '--write-out', '%{speed_upload}'];
  return Number(await runIn(from, [...curl, ...flags, `${url}/upload`])) / 1e6;
}

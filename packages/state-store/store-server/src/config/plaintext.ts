/**
 * Decides where a member may listen without TLS. Whoever reaches a plaintext peer port, or a plaintext client port of a
 * store without users, has full access. The metrics URLs are exempt, because they serve no keys.
 */
import { isLoopback, isTlsUrl, parseUnixSocketUrl, urlToAddress } from '../cluster/urls.ts';

const listenFlags = ['listen-client-urls', 'listen-client-http-urls', 'listen-peer-urls'] as const;

type Values = Readonly<Record<(typeof listenFlags)[number], readonly string[]> & { 'allow-plaintext': boolean }>;

/**
 * Returns the listen URLs at which other machines can connect without TLS. Without `--allow-plaintext`, adds each of
 * them to `problems`. The URLs must be valid.
 */
export function checkPlaintext(values: Values, problems: string[]): readonly string[] {
  const exposed = listenFlags.flatMap((flag) => values[flag].filter(isExposed).map((url) => ({ flag, url })));
  for (const { flag, url } of values['allow-plaintext'] ? [] : exposed) {
    problems.push(
      `--${flag}: ${urlToAddress(url).host} is not a loopback address, and plaintext listeners are limited to loopback: ` +
        'use 127.0.0.1 or https, or set --allow-plaintext (ETCD_ALLOW_PLAINTEXT=true) if you trust the whole network',
    );
  }
  return exposed.map(({ url }) => url);
}

function isExposed(url: string): boolean {
  return !isTlsUrl(url) && !parseUnixSocketUrl(url) && !isLoopback(urlToAddress(url).host);
}

/**
 * Restricts the addresses that clients can reach through the API server's `proxy` subresources. Without this check, a
 * user who can write the status of a node or pod could make the API server call programs on its own machine, or a
 * cloud's metadata service (CVE-2020-8562, CVE-2022-3294).
 */
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { badRequest } from '@flotilla/api';
import { isForbiddenTarget } from '@flotilla/base';

/**
 * Resolves a host name or IP address, and returns the IP address to connect to.
 * @throws ApiError BadRequest if the address is not allowed.
 */
export type ProxiedAddress = (host: string) => Promise<string>;

/**
 * Creates the check for proxy targets.
 * @param onLoopback true if pods use loopback addresses of the API server's machine, as they do when they run as plain
 *   processes.
 */
export function proxiedAddress({ onLoopback }: { readonly onLoopback: boolean }): ProxiedAddress {
  return async (host) => {
    // Return the resolved address so that the caller connects to the address that was checked. A second DNS lookup
    // could return a different one.
    const address = isIP(host) === 0 ? (await lookup(host)).address : host;
    if (isForbiddenTarget(address, { onLoopback })) throw badRequest('address not allowed');
    return address;
  };
}

/**
 * Which addresses clients may reach through the API server (`proxy`). Without this check, a user who writes the status
 * of a node or pod could make the server call programs on its own machine, or the metadata service of a cloud
 * (CVE-2020-8562, CVE-2022-3294).
 */
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { badRequest } from '@flotilla/api';
import { isForbiddenTarget } from '@flotilla/base';

/** Checks an address or a name. @returns the address to connect to. @throws ApiError BadRequest */
export type ProxiedAddress = (host: string) => Promise<string>;

/** @param onLoopback whether the cluster lives on the loopback of the server's machine, as it does where pods are plain processes */
export function proxiedAddress({ onLoopback }: { readonly onLoopback: boolean }): ProxiedAddress {
  return async (host) => {
    // The connection goes to the address that was checked: a second look-up might find another one.
    const address = isIP(host) === 0 ? (await lookup(host)).address : host;
    if (isForbiddenTarget(address, { onLoopback })) throw badRequest('address not allowed');
    return address;
  };
}

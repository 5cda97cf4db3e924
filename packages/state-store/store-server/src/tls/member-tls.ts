/** All TLS settings and credentials of a member. */
import type { Logger } from '@flotilla/base';
import { CallerTls } from './caller-tls.ts';
import type { MemberTlsSettings } from './options.ts';
import { ensureSelfSigned } from './self-signed.ts';
import { type ServerTls, openServerTls } from './server-tls.ts';

/** A member's TLS configuration for its client ports and its peer ports. An undefined field means plaintext. */
export interface MemberTls {
  readonly clients: ServerTls | undefined;
  readonly peers: ServerTls | undefined;
  /** The TLS configuration for outgoing connections to other members. */
  readonly caller: CallerTls | undefined;
}

/**
 * Loads all of a member's certificates, so that invalid ones stop the member at startup. Generates the self-signed
 * certificates first, if auto TLS is on.
 * @throws OperatingError `TLS_FILES` if a file is missing, or a key does not match its certificate.
 */
export async function openMemberTls(settings: MemberTlsSettings, logger: Logger): Promise<MemberTls> {
  const { clientTls, peerTls, idleTlsFlags, idleAutoTls } = settings;
  for (const whose of idleAutoTls) logger.warn(`ignoring ${whose} auto TLS since certs given`);
  if (idleTlsFlags.length > 0) {
    logger.warn('ignoring TLS flags: none of the corresponding URLs is https', { flags: idleTlsFlags });
  }
  for (const { pair, selfSigned } of [peerTls, clientTls].filter((tls) => tls !== undefined)) {
    if (selfSigned) await ensureSelfSigned({ pair, selfSigned }, logger);
  }
  if (peerTls?.selfSigned) {
    logger.warn(
      '--peer-auto-tls: peers are not verified, so anyone who can reach the peer URLs is accepted as a member',
    );
  }
  return {
    clients: clientTls && (await openServerTls('client', clientTls, logger)),
    peers: peerTls && (await openServerTls('peer', peerTls, logger)),
    caller: peerTls && new CallerTls(peerTls, logger),
  };
}

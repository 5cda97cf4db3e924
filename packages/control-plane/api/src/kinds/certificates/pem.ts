/** Reads the PEM blocks of a text, and the certificates in them. Text between the blocks is ignored, as in Go. */
import { X509Certificate } from 'node:crypto';

export interface PemBlock {
  readonly type: string;
  readonly hasHeaders: boolean;
  readonly der: Buffer;
}

/** Returns the well-formed blocks. It reads each line once, so that no text makes it slow. */
export function pemBlocks(text: string): readonly PemBlock[] {
  const blocks: PemBlock[] = [];
  let open: { readonly type: string; readonly lines: string[] } | undefined;
  for (const line of text.split('\n').map((one) => one.trimEnd())) {
    const type = /^-----BEGIN (.*)-----$/u.exec(line)?.[1];
    if (type !== undefined) open = { type, lines: [] };
    else if (open && line === `-----END ${open.type}-----`) {
      const body = open.lines.filter((one) => !one.includes(':'));
      const base64 = body.join('').replaceAll(/[ \t]/gu, '');
      const isBase64 = base64.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/u.test(base64);
      const hasHeaders = body.length < open.lines.length;
      if (isBase64) blocks.push({ type: open.type, hasHeaders, der: Buffer.from(base64, 'base64') });
      open = undefined;
    } else open?.lines.push(line);
  }
  return blocks;
}

/** Returns the certificate in a block, or undefined if the block has anything else or anything more. */
export function parseCertificate({ der }: PemBlock): X509Certificate | undefined {
  try {
    const certificate = new X509Certificate(der);
    return certificate.raw.equals(der) ? certificate : undefined;
  } catch {
    return undefined;
  }
}

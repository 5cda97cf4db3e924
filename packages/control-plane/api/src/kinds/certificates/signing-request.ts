/**
 * Parses and validates PKCS #10 certificate requests. A valid request is PEM encoded, well formed, and signed with the
 * private key that matches its public key.
 */
import { type KeyObject, X509Certificate, constants, createPublicKey, verify } from 'node:crypto';
import { errorMessageOf } from '@flotilla/base';

/** Returns the decoded content of the first PEM block of the given type, or undefined if there is none. */
function pemBlock(text: string, type: string): Buffer | undefined {
  const begin = `-----BEGIN ${type}-----`;
  const start = text.indexOf(begin);
  const end = text.indexOf(`-----END ${type}-----`, start);
  return start < 0 || end < 0 ? undefined : Buffer.from(text.slice(start + begin.length, end), 'base64');
}

interface Element {
  readonly tag: number;
  /** The complete DER encoding of the element, including its tag and length. */
  readonly whole: Buffer;
  readonly content: Buffer;
}

const malformed = 'asn1: structure error: malformed certificate request';

/**
 * Splits DER bytes into consecutive elements.
 * @throws Error if the bytes are not valid DER
 */
function elements(bytes: Buffer): readonly Element[] {
  const found: Element[] = [];
  for (let at = 0; at < bytes.length;) {
    const first = bytes[at + 1] ?? 0;
    const lengthBytes = first < 0x80 ? 0 : first & 0x7f;
    const start = at + 2 + lengthBytes;
    if (lengthBytes > 4 || start > bytes.length) throw new Error(malformed);
    const length = lengthBytes === 0 ? first : bytes.readUIntBE(at + 2, lengthBytes);
    const end = start + length;
    if (end > bytes.length) throw new Error(malformed);
    found.push({ tag: bytes[at] ?? 0, whole: bytes.subarray(at, end), content: bytes.subarray(start, end) });
    at = end;
  }
  return found;
}

/**
 * Maps the OID of a signature algorithm to its hash function. The value is null for Ed25519, which has a built-in hash.
 */
const hashes: Readonly<Record<string, string | null>> = {
  '2a864886f70d01010b': 'sha256',
  '2a864886f70d01010c': 'sha384',
  '2a864886f70d01010d': 'sha512',
  '2a8648ce3d040302': 'sha256',
  '2a8648ce3d040303': 'sha384',
  '2a8648ce3d040304': 'sha512',
  '2b6570': null,
};

const rsaPssId = '2a864886f70d01010a';
/** The hash functions that RSA-PSS parameters may specify, keyed by OID. */
const pssHashes: Readonly<Record<string, string>> = {
  '608648016503040201': 'sha256',
  '608648016503040202': 'sha384',
  '608648016503040203': 'sha512',
};
/** The options for verifying RSA-PSS signatures. Go accepts only a salt that is as long as the hash. */
const pssOptions = { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_DIGEST };

/**
 * Returns the hash function of an RSA-PSS signature. It is the first element of the parameters:
 * `[0] { SEQUENCE { OID } }`.
 */
function pssHash(parameters: Element | undefined): string | undefined {
  const first = (outer: Element | undefined): Element | undefined => outer && elements(outer.content)[0];
  return pssHashes[first(first(first(parameters)))?.content.toString('hex') ?? ''];
}

/** Go's error messages, by key type, for a signature that does not match the request's public key. */
const mismatches: Readonly<Record<string, string>> = {
  rsa: 'crypto/rsa: verification error',
  ec: 'x509: ECDSA verification failure',
  ed25519: 'x509: Ed25519 verification failure',
};

const sequence = 0x30;

/**
 * Verifies that a DER-encoded certificate request is signed with its own key.
 * @throws Error if the request is malformed, or its signature is unsupported or invalid
 */
function checkSignature(der: Buffer): void {
  const [request] = elements(der);
  if (request?.tag !== sequence) throw new Error(malformed);
  const [info, algorithm, signature] = elements(request.content);
  // The public key is the third element of CertificationRequestInfo, which has version, subject, key and attributes.
  const key = info && elements(info.content)[2];
  const [oid, parameters] = algorithm ? elements(algorithm.content) : [];
  if (!info || !key || !oid || !signature) throw new Error(malformed);
  const id = oid.content.toString('hex');
  const hash = id === rsaPssId ? pssHash(parameters) : hashes[id];
  if (hash === undefined) throw new Error('x509: cannot verify signature: algorithm unimplemented');
  const publicKey = createPublicKey({ key: key.whole, format: 'der', type: 'spki' });
  // The signature is a BIT STRING. Its first byte is the number of unused bits, so that byte is skipped.
  if (
    !verify(hash, info.whole, { key: publicKey, ...(id === rsaPssId && pssOptions) }, signature.content.subarray(1))
  ) {
    throw new Error(mismatches[publicKey.asymmetricKeyType ?? ''] ?? malformed);
  }
}

/**
 * Validates a certificate request, and returns an error message or undefined. `request` is base64-encoded PEM, as in
 * `spec.request`.
 */
export function requestProblem(request: string): string | undefined {
  const der = pemBlock(Buffer.from(request, 'base64').toString('latin1'), 'CERTIFICATE REQUEST');
  if (!der) return 'PEM block type must be CERTIFICATE REQUEST';
  try {
    checkSignature(der);
    return undefined;
  } catch (error) {
    return errorMessageOf(error);
  }
}

/** Returns true if a DER-encoded certificate request is signed with its own key. */
export function isSelfSigned(der: Buffer): boolean {
  try {
    checkSignature(der);
    return true;
  } catch {
    return false;
  }
}

/** Returns the public key of a DER-encoded certificate request, or undefined if the request is malformed. */
export function requestedKey(der: Buffer): KeyObject | undefined {
  try {
    const [request, ...rest] = elements(der);
    const [info] = request && rest.length === 0 ? elements(request.content) : [];
    const key = info && elements(info.content)[2];
    return key && createPublicKey({ key: key.whole, format: 'der', type: 'spki' });
  } catch {
    return undefined;
  }
}

const extensionsTag = 0xa3;
const basicConstraintsId = '551d13';

/**
 * Returns true if the basic constraints of a DER-encoded certificate say that it is a CA. Node's `X509Certificate.ca`
 * also asks for the key usage, which Kubernetes does not.
 */
export function hasCaBit(der: Buffer): boolean {
  const inside = (outer: Element | undefined): readonly Element[] => (outer ? elements(outer.content) : []);
  try {
    const [content] = inside(elements(der)[0]);
    const [extensions] = inside(inside(content).find(({ tag }) => tag === extensionsTag));
    const constraints = inside(extensions)
      .map(inside)
      .find(([id]) => id?.content.toString('hex') === basicConstraintsId);
    const [flag] = inside(inside(constraints?.at(-1))[0]);
    return flag?.whole.toString('hex') === '0101ff';
  } catch {
    return false;
  }
}

/** The contents of a certificate signing request. */
export interface RequestedCertificate {
  /** The subject's common name, which an API server uses as the user name. */
  readonly commonName: string;
  /** The subject's organizations, which an API server uses as the user's groups. */
  readonly organizations: readonly string[];
  /** The subject attributes that Kubernetes' signers copy, in order. Types are OIDs, such as `2.5.4.3`. */
  readonly subject: readonly { readonly type: string; readonly values: readonly string[] }[];
  readonly dnsNames: readonly string[];
  readonly emailAddresses: readonly string[];
  readonly ipAddresses: readonly string[];
  readonly uris: readonly string[];
  /** The public key, as a DER-encoded SubjectPublicKeyInfo. */
  readonly publicKey: Uint8Array;
}

/**
 * The subject attributes that signers copy, each as the last number of its OID `2.5.4.N`: country, organization,
 * organizational unit, locality, province, street, postal code, common name and serial number.
 */
const subjectTypes = [6, 10, 11, 7, 8, 9, 17, 3, 5] as const;
const commonNameType = 3;
const organizationType = 10;
const extensionRequestId = '2a864886f70d01090e';
const alternativeNamesId = '551d11';
/** The DER tags of the types of subject alternative names. */
const nameTags = { email: 0x81, dns: 0x82, uri: 0x86, ip: 0x87 } as const;
/** The DER tag of BMPString, a string type with two bytes per character. */
const bmpString = 0x1e;

/** Parses a base64-encoded CSR. Returns undefined if the CSR is malformed. */
export function requestedCertificate(request: string): RequestedCertificate | undefined {
  const der = pemBlock(Buffer.from(request, 'base64').toString('latin1'), 'CERTIFICATE REQUEST');
  try {
    const [whole] = elements(der ?? Buffer.alloc(0));
    const [info] = elements(whole?.content ?? Buffer.alloc(0));
    const [, subject, publicKey, attributes] = info ? elements(info.content) : [];
    if (!subject || !publicKey) return undefined;
    const parts = elements(subject.content)
      .flatMap(({ content }) => elements(content))
      .map(({ content }) => elements(content));
    const partsOf = (type: number): readonly string[] => {
      const id = Buffer.from([0x55, 0x04, type]);
      return parts.flatMap(([key, value]) => (key?.content.equals(id) && value ? [decodeAsn1String(value)] : []));
    };
    const names = attributes ? alternativeNames(attributes) : [];
    const namesOf = (wanted: number): readonly Buffer[] =>
      names.filter(({ tag }) => tag === wanted).map(({ content }) => content);
    const textsOf = (wanted: number): readonly string[] => namesOf(wanted).map((name) => name.toString('latin1'));
    const commonName = partsOf(commonNameType).at(-1) ?? '';
    return {
      commonName,
      organizations: partsOf(organizationType),
      subject: subjectTypes
        .map((type) => ({
          type: `2.5.4.${type}`,
          values: (type === commonNameType ? [commonName] : partsOf(type)).filter((value) => value !== ''),
        }))
        .filter(({ values }) => values.length > 0),
      dnsNames: textsOf(nameTags.dns),
      emailAddresses: textsOf(nameTags.email),
      ipAddresses: namesOf(nameTags.ip).map(addressText),
      uris: textsOf(nameTags.uri),
      publicKey: publicKey.whole,
    };
  } catch {
    return undefined;
  }
}

/** Returns the subject alternative names in the extensions that a CSR requests. */
function alternativeNames(attributes: Element): readonly Element[] {
  const extensions = elements(attributes.content)
    .map(({ content }) => elements(content))
    .filter(([id]) => id?.content.toString('hex') === extensionRequestId)
    .flatMap(([, values]) => (values ? elements(values.content) : []))
    .flatMap(({ content }) => elements(content))
    .map(({ content }) => elements(content));
  return extensions
    .filter(([id]) => id?.content.toString('hex') === alternativeNamesId)
    .flatMap((extension) => elements(extension.at(-1)?.content ?? Buffer.alloc(0)))
    .flatMap(({ content }) => elements(content));
}

/**
 * Formats the bytes of an IPv4 or IPv6 address as text.
 * @throws Error if there are neither 4 nor 16 bytes
 */
function addressText(bytes: Buffer): string {
  if (bytes.length === 4) return bytes.join('.');
  if (bytes.length !== 16) throw new Error(malformed);
  return (bytes.toString('hex').match(/.{4}/gu) ?? []).join(':');
}

function decodeAsn1String({ tag, content }: Element): string {
  if (tag !== bmpString || content.length % 2 !== 0) return content.toString();
  return Buffer.from(content).swap16().toString('utf16le');
}

/**
 * Validates the base64-encoded PEM certificates that a signer writes to `status.certificate`. Returns an error message,
 * or undefined if they are valid.
 */
export function certificateProblem(certificate: string): string | undefined {
  const text = Buffer.from(certificate, 'base64').toString('latin1');
  const blocks = [...text.matchAll(/-----BEGIN ([^-]*)-----[^-]*-----END \1-----/gu)];
  if (blocks.length === 0) return 'must contain at least one CERTIFICATE PEM block';
  const other = blocks.find(([, type]) => type !== 'CERTIFICATE')?.[1];
  if (other !== undefined) return `only CERTIFICATE PEM blocks are allowed, found ${JSON.stringify(other)}`;
  try {
    for (const [block] of blocks) void new X509Certificate(block);
    return undefined;
  } catch (error) {
    return errorMessageOf(error);
  }
}

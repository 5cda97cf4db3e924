/** Maps the key usages of a CertificateSigningRequest to X.509 key usages and extended key usages. */
import type { CertificateTemplate, KeyUsage } from '@flotilla/base/certificate-signing';

const keyUsages: Readonly<Record<string, KeyUsage>> = {
  signing: 'digitalSignature',
  'digital signature': 'digitalSignature',
  'content commitment': 'nonRepudiation',
  'key encipherment': 'keyEncipherment',
  'key agreement': 'keyAgreement',
  'data encipherment': 'dataEncipherment',
  'cert sign': 'keyCertSign',
  'crl sign': 'cRLSign',
  'encipher only': 'encipherOnly',
  'decipher only': 'decipherOnly',
};

/** The OID of each extended key usage, in the order in which certificates list them. */
const extendedKeyUsages: Readonly<Record<string, string>> = {
  any: '2.5.29.37.0',
  'server auth': '1.3.6.1.5.5.7.3.1',
  'client auth': '1.3.6.1.5.5.7.3.2',
  'code signing': '1.3.6.1.5.5.7.3.3',
  'email protection': '1.3.6.1.5.5.7.3.4',
  's/mime': '1.3.6.1.5.5.7.3.4',
  'ipsec end system': '1.3.6.1.5.5.7.3.5',
  'ipsec tunnel': '1.3.6.1.5.5.7.3.6',
  'ipsec user': '1.3.6.1.5.5.7.3.7',
  timestamping: '1.3.6.1.5.5.7.3.8',
  'ocsp signing': '1.3.6.1.5.5.7.3.9',
  'microsoft sgc': '1.3.6.1.4.1.311.10.3.3',
  'netscape sgc': '2.16.840.1.113730.4.1',
};

function named<T>(table: Readonly<Record<string, T>>, usages: readonly string[]): readonly T[] {
  const found = Object.entries(table).flatMap(([usage, value]) => (usages.includes(usage) ? [value] : []));
  return [...new Set(found)];
}

export function x509Usages(usages: readonly string[]): Pick<CertificateTemplate, 'extendedKeyUsages' | 'keyUsages'> {
  return { keyUsages: named(keyUsages, usages), extendedKeyUsages: named(extendedKeyUsages, usages) };
}

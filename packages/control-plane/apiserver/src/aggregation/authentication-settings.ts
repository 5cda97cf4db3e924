/**
 * Maintains the ConfigMap `extension-apiserver-authentication`, from which aggregated servers read which CAs to trust
 * and which request headers identify the user. Each API server merges its own settings into the ConfigMap, and removes
 * expired certificates.
 */
import { X509Certificate } from 'node:crypto';
import type { FrontProxySettings } from '@flotilla/wire';
import { type Data, type Keeping, keepSystemConfigMap } from '../registry/system-config-map.ts';

export interface AuthenticationSettingsOptions extends Keeping {
  readonly settings: { readonly clientCa?: string | undefined; readonly frontProxy?: FrontProxySettings | undefined };
}

/**
 * Keeps this API server's settings in the ConfigMap `extension-apiserver-authentication`, until the context's signal is
 * aborted.
 */
export function keepAuthenticationSettings(options: AuthenticationSettingsOptions): Promise<void> {
  const wanted = (present: Data): Data => joinedData(present, ownData(options.settings), options.clock.wallMs());
  return keepSystemConfigMap('extension-apiserver-authentication', wanted, options);
}

function ownData({ clientCa = '', frontProxy }: AuthenticationSettingsOptions['settings']): Data {
  return {
    ...(clientCa !== '' && { 'client-ca-file': clientCa }),
    ...(frontProxy && {
      'requestheader-client-ca-file': frontProxy.ca,
      'requestheader-allowed-names': JSON.stringify(frontProxy.allowedNames),
      'requestheader-username-headers': headerList(frontProxy.usernameHeaders),
      ...(frontProxy.uidHeaders.length > 0 && { 'requestheader-uid-headers': headerList(frontProxy.uidHeaders) }),
      'requestheader-group-headers': headerList(frontProxy.groupHeaders),
      'requestheader-extra-headers-prefix': headerList(frontProxy.extraHeaderPrefixes),
    }),
  };
}

/** Formats header names as a JSON list with canonical capitalization, for example `["X-Remote-User"]`. */
function headerList(names: readonly string[]): string {
  return JSON.stringify(names.map((header) => header.replace(/(?<=^|-)[a-z]/g, (letter) => letter.toUpperCase())));
}

function joinedData(present: Data, own: Data, nowMs: number): Data {
  const joined = Object.entries(own).map(([key, value]) => {
    const join = key.endsWith('-ca-file') ? joinedAuthorities : joinedList;
    return [key, join(present[key] ?? '', value, nowMs)] as const;
  });
  return { ...present, ...Object.fromEntries(joined) };
}

function joinedList(present: string, own: string): string {
  return JSON.stringify([...new Set([...textsOf(present), ...textsOf(own)])]);
}

/**
 * Parses a JSON list of strings. Any other input is treated as an empty list, so a malformed value gets overwritten.
 */
function textsOf(json: string): readonly string[] {
  try {
    const value: unknown = JSON.parse(json);
    return Array.isArray(value) ? value.map(String) : [];
  } catch {
    return [];
  }
}

function joinedAuthorities(present: string, own: string, nowMs: number): string {
  const blocks = `${present}\n${own}`.match(/-----BEGIN CERTIFICATE-----[^]*?-----END CERTIFICATE-----/g) ?? [];
  const living = [...new Set(blocks.map((block) => block.trim()))].filter((block) => isValidAt(block, nowMs));
  return living.map((block) => `${block}\n`).join('');
}

function isValidAt(certificate: string, nowMs: number): boolean {
  try {
    return Date.parse(new X509Certificate(certificate).validTo) > nowMs;
  } catch {
    return false;
  }
}

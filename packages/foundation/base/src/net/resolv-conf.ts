/** Parses and formats /etc/resolv.conf; see resolv.conf(5). */

export interface ResolverSettings {
  readonly servers: readonly string[];
  readonly searches: readonly string[];
  readonly options: readonly string[];
}

export function parseResolverFile(text: string): ResolverSettings {
  const lines = text.split('\n').map((line) =>
    line
      .replace(/[#;].*/, '')
      .trim()
      .split(/\s+/),
  );
  const valuesOf = (keyword: string): string[][] =>
    lines.filter(([first]) => first === keyword).map(([, ...rest]) => rest);
  // Use the last `search` line or, if there is none, the last `domain` line.
  const domains = [...valuesOf('domain'), ...valuesOf('search')].at(-1) ?? [];
  return {
    servers: valuesOf('nameserver').flatMap(([address]) => address ?? []),
    // Drop the root domain. systemd-resolved writes `search .` when there is no search domain, and musl cannot resolve
    // absolute names if that entry ends up in a longer search list.
    searches: domains.map((domain) => domain.replace(/\.$/, '')).filter((domain) => domain !== ''),
    options: valuesOf('options').flat(),
  };
}

export function formatResolverFile({ servers, searches, options }: ResolverSettings): string {
  const lines = [
    ...(searches.length > 0 ? [`search ${searches.join(' ')}`] : []),
    ...servers.map((address) => `nameserver ${address}`),
    ...(options.length > 0 ? [`options ${options.join(' ')}`] : []),
  ];
  return lines.map((line) => `${line}\n`).join('');
}

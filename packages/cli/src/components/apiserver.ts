import { fileURLToPath } from 'node:url';
import { apiServerOptionTable, apiServerOptions, startApiServer } from '@flotilla/apiserver';
import { type OptionTable, parseOptions } from '@flotilla/base';
import { logLevelOf, logLevelOption } from './common-options.ts';
import { runServerFast } from './engine.ts';
import type { Component } from './component.ts';

const options = { ...apiServerOptionTable, 'log-level': logLevelOption } as const satisfies OptionTable;

/** `scripts/bundle.js` builds the page there. */
const dashboardDirectory = fileURLToPath(new URL('../bundle/dashboard', import.meta.url));

export const apiServerComponent: Component = {
  options,
  async start({ argv, env, logger }) {
    const flags = parseOptions(options, { argv, env });
    return startApiServer({
      ...(await apiServerOptions(flags)),
      dashboardDirectory,
      logger: logger(logLevelOf(flags['log-level'])),
    });
  },
  whenReady: runServerFast,
};

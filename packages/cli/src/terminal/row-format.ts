/** Implements Docker's `--format` for commands that list things: `table`, `json`, or a template that names fields. */
import { OperatingError, jsonText, printableLines, textTable } from '@flotilla/base';

type Row = Readonly<Record<string, unknown>>;

const action = /\{\{\s*(json\s+)?\.(\w*)\s*\}\}/g;

/**
 * Returns the lines that show the rows. Templates may contain `{{.Field}}`, `{{json .Field}}` and `{{json .}}`.
 * @param columns the fields of the format `table`
 * @throws OperatingError `INVALID_OPTIONS` for an unknown field, or for other syntax of Go's templates
 */
export function formatRows(rows: readonly Row[], format: string, columns: readonly string[]): readonly string[] {
  if (format === 'json') return rows.map((row) => jsonText(row));
  const given = format === 'table' ? columns.map((one) => `{{.${one}}}`).join('\t') : format.replace(/^table +/, '');
  const template = given.replaceAll('\\t', '\t').replaceAll('\\n', '\n');
  if (!template.includes('{{') || template.replace(action, '').includes('{{')) {
    const message = `--format takes table, json, or a template of {{.Field}} and {{json .Field}}, not ${format}`;
    throw new OperatingError('INVALID_OPTIONS', message);
  }
  if (!/^table( |$)/.test(format)) return rows.map((row) => printableLines(fillTemplate(template, row)));
  const cells = template.split('\t');
  const header = cells.map((cell) => cell.replace(action, '$2').toUpperCase());
  return [textTable([header, ...rows.map((row) => cells.map((cell) => fillTemplate(cell, row)))])];
}

function fillTemplate(template: string, row: Row): string {
  return template.replace(action, (_, json: string | undefined, field: string) => {
    if (field !== '' && !Object.hasOwn(row, field))
      throw new OperatingError('INVALID_OPTIONS', `--format: ${field} is not one of ${Object.keys(row).join(', ')}`);
    const value = field === '' ? row : row[field];
    return typeof value === 'string' && !json ? value : jsonText(value);
  });
}

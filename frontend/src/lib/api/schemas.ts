/** For tests: checks JSON against the schemas of docs/openapi.json. */
import { readFileSync } from 'node:fs';
import { Ajv2020 } from 'ajv/dist/2020';

const text = readFileSync(new URL('../../../../docs/openapi.json', import.meta.url), 'utf8');

/** The API lets clients ignore unknown fields, but a test must notice a field that the document lacks. */
function closed(key: string, value: unknown): unknown {
	const isRecord = key !== 'properties' && typeof value === 'object' && value !== null && 'properties' in value;
	return isRecord ? { additionalProperties: false, ...value } : value;
}

const ajv = new Ajv2020({ strict: false, validateFormats: false }).addSchema(JSON.parse(text, closed), 'api');

/** Why `value` does not match the schema of this name; empty if it does. */
export function mismatches(schema: string, value: unknown): string[] {
	ajv.validate(`api#/components/schemas/${schema}`, value);
	return (ajv.errors ?? []).map((error) => `${error.instancePath} ${error.message} ${JSON.stringify(error.params)}`);
}

/**
 * Text files that are being edited in this tab.
 *
 * A draft outlives its page, so neither a navigation nor a new sign-in loses it. Every save is conditional on the version
 * that the user has seen.
 */
import { SvelteMap } from 'svelte/reactivity';
import { api, ApiError, type Head } from '$lib/api';
import { readSmall } from '$lib/api/text';
import { upload } from '$lib/api/upload';
import { areEqual, decodeText, encodeText, MAX_EDIT_BYTES, type TextFile } from '$lib/content/text';
import { dateAttributes, modeAttributes } from '$lib/format/meta';
import { bytes } from '$lib/format/format';
import { kindOf, typeOf } from '$lib/format/kind';
import { beside } from '$lib/format/names';
import { chosenEncoding } from './encoding-choice.svelte';
import { settings } from './settings.svelte';

/** How many names like `a (1).txt` are tried for a copy. */
const MAX_COPIES = 100;

/** What a save found instead of the version that was edited. */
export interface Conflict {
	/** Null if the file was deleted or renamed. */
	head: Head | null;
	/** Null if there is no text to show. */
	text: string | null;
}

export class Draft {
	text = $state('');
	conflict = $state.raw<Conflict | null>(null);
	#savedText = $state('');
	#version: string;
	readonly #head: Head;
	readonly #original: TextFile;

	constructor(
		readonly name: string,
		head: Head,
		original: TextFile
	) {
		this.text = this.#savedText = original.text;
		this.#version = api.versionOf(head);
		this.#head = head;
		this.#original = original;
	}

	get isChanged(): boolean {
		return this.text !== this.#savedText;
	}

	get encoding(): string {
		return this.#original.encoding;
	}

	/** Saves over the version that was edited. Returns false, and sets `conflict`, if the file has changed since. */
	save(): Promise<boolean> {
		return this.#saveOver(this.#version);
	}

	/** Saves over the version that `conflict` shows. Returns as `save` does. */
	overwrite(): Promise<boolean> {
		const head = this.conflict?.head;
		return this.#saveOver(head ? api.versionOf(head) : null);
	}

	/** Saves under a free name beside the file, and returns a draft of the copy with any text typed during the save. */
	async saveCopy(hasDraft: (name: string) => boolean): Promise<Draft> {
		const [text, body] = [this.text, this.encoded()];
		for (let attempt = 1; ; attempt += 1) {
			const name = beside(this.name, attempt);
			if (hasDraft(name)) continue;
			try {
				const copy = new Draft(name, this.#head, this.#original);
				copy.#version = await this.#write(name, body, null);
				copy.#savedText = text;
				copy.text = this.text;
				return copy;
			} catch (error) {
				if (!isPreconditionFailure(error) || attempt >= MAX_COPIES) throw error;
			}
		}
	}

	/** The draft of the same file under its new name. A move writes a new version, which counts as seen if its text is the same. */
	async movedTo(name: string): Promise<Draft> {
		const file = await readSmall(name, MAX_EDIT_BYTES);
		const isSame = file?.bytes && areEqual(file.bytes, encodeText(this.#savedText, this.#original));
		const moved = new Draft(name, this.#head, this.#original);
		moved.#version = isSame ? api.versionOf(file.head) : this.#version;
		moved.#savedText = this.#savedText;
		moved.text = this.text;
		return moved;
	}

	/** The bytes that a save would write. */
	encoded(): Uint8Array<ArrayBuffer> {
		return encodeText(this.text, this.#original);
	}

	/** The same, or UTF-8 if the file's encoding cannot hold the text. */
	encodedForDownload(): Uint8Array<ArrayBuffer> {
		try {
			return this.encoded();
		} catch {
			return encodeText(this.text, { ...this.#original, encoding: 'utf-8', hasBom: true });
		}
	}

	async #saveOver(version: string | null): Promise<boolean> {
		// The user may go on typing during the save.
		const [text, body] = [this.text, this.encoded()];
		if (body.length > MAX_EDIT_BYTES) throw new Error(`the text is larger than the editor's limit of ${limit()}`);
		// A write also replaces the concurrent versions of the head, which the editor has not shown.
		if ((await api.head(this.name))?.conflicts) throw new Error(HAS_CONFLICTS);
		try {
			this.#version = await this.#write(this.name, body, version);
		} catch (error) {
			if (!isPreconditionFailure(error)) throw error;
			const current = await readSmall(this.name, MAX_EDIT_BYTES);
			// An earlier save may have succeeded although its response was lost.
			if (!current?.bytes || !areEqual(current.bytes, body)) {
				const chosen = this.#original.needsChoice ? this.encoding : undefined;
				this.conflict = { head: current?.head ?? null, text: (current?.bytes && decodeText(current.bytes, chosen)?.text) ?? null };
				return false;
			}
			this.#version = api.versionOf(current.head);
		}
		this.#savedText = text;
		this.conflict = null;
		return true;
	}

	/** Returns the new version. Other attributes than the permissions describe the old content, and are dropped. */
	async #write(name: string, body: Uint8Array<ArrayBuffer>, over: string | null): Promise<string> {
		const { contentType, attributes } = this.#head;
		const receipt = await upload({
			name,
			body: new Blob([body]),
			contentType: contentType || typeOf(name),
			attributes: { ...modeAttributes(attributes), ...dateAttributes(Date.now()) },
			durability: settings.durability,
			over,
			onProgress: () => {},
			signal: new AbortController().signal
		});
		return receipt.version;
	}
}

class Drafts {
	readonly #byName = new SvelteMap<string, Draft>();

	get(name: string): Draft | undefined {
		return this.#byName.get(name);
	}

	get hasChanges(): boolean {
		return this.changed.length > 0;
	}

	get changed(): Draft[] {
		return [...this.#byName.values()].filter((draft) => draft.isChanged);
	}

	/** Stores an empty file and starts editing it. @throws {ApiError} with status 412 if the name is taken. */
	async create(name: string): Promise<void> {
		if (this.get(name)?.isChanged) throw new Error('You have unsaved text under this name.');
		await upload({
			name,
			body: new Blob(),
			contentType: kindOf(name) === 'text' ? typeOf(name) : 'text/plain',
			attributes: dateAttributes(Date.now()),
			durability: settings.durability,
			over: null,
			onProgress: () => {},
			signal: new AbortController().signal
		});
		await this.open(name);
	}

	/** Starts editing a file. @throws an error that says why the file cannot be edited. */
	async open(name: string): Promise<Draft> {
		const file = await readSmall(name, MAX_EDIT_BYTES);
		if (!file) throw new Error('the file no longer exists');
		if (!file.bytes) throw new Error(`the file is larger than the editor's limit of ${limit()}; download it to edit it`);
		if (file.head.conflicts > 0) throw new Error(HAS_CONFLICTS);
		if ('link' in file.head.attributes) throw new Error('the file is a symbolic link');
		const original = decodeText(file.bytes, chosenEncoding(name));
		if (!original) throw new Error('the file is not plain text in this encoding; choose another in the preview, or download the file to edit it');
		const draft = new Draft(name, file.head, original);
		this.#byName.set(name, draft);
		return draft;
	}

	/** Saves a draft as a copy, and returns the copy's name. If the user typed meanwhile, editing continues there. */
	async keepBoth(draft: Draft): Promise<string> {
		const copy = await draft.saveCopy((name) => this.#byName.has(name));
		// A sign-out may have discarded the draft.
		if (this.get(draft.name) === draft) {
			this.close(draft.name);
			if (copy.isChanged) this.#byName.set(copy.name, copy);
		}
		return copy.name;
	}

	/** Gives the drafts the names that their files have after a rename. */
	async follow(rename: (name: string) => string): Promise<void> {
		for (const draft of [...this.#byName.values()].filter(({ name }) => !this.#byName.has(rename(name)))) {
			const moved = await draft.movedTo(rename(draft.name));
			// A sign-out may have discarded the draft.
			if (this.get(draft.name) !== draft) continue;
			this.close(draft.name);
			this.#byName.set(moved.name, moved);
		}
	}

	close(name: string): void {
		this.#byName.delete(name);
	}

	closeAll(): void {
		this.#byName.clear();
	}
}

const HAS_CONFLICTS = 'the file has concurrent versions; choose one of them first';

const limit = (): string => bytes(MAX_EDIT_BYTES, settings.units);

const isPreconditionFailure = (error: unknown): boolean => error instanceof ApiError && error.status === 412;

export const drafts = new Drafts();

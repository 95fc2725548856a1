/** The question that a move or a delete waits for. It outlives a page, as the Undo that may lead to it does. */
import { count } from '$lib/format/format';
import { shortName } from '$lib/format/names';

export type Question =
	/** `consequences` are sentences. */
	| { kind: 'confirm'; verb: string; names: string[]; consequences: string[] }
	/** The targets that exist already. */
	| { kind: 'taken'; names: string[] };

/** `yes` also stands for Replace. */
export type Reply = 'yes' | 'both' | 'no';

const MOST_NAMED = 3;

/** For example `a, b, c and 2 more`. */
export function listNames(names: string[]): string {
	const more = names.length > MOST_NAMED ? ` and ${count(names.length - MOST_NAMED)} more` : '';
	return names.slice(0, MOST_NAMED).map(shortName).join(', ') + more;
}

class Questions {
	/** An open question blocks the page, so only the operations that were running already can add one. */
	#waiting = $state.raw<{ question: Question; resolve: (reply: Reply) => void }[]>([]);

	get open(): Question | undefined {
		return this.#waiting[0]?.question;
	}

	ask(question: Question): Promise<Reply> {
		return new Promise((resolve) => (this.#waiting = [...this.#waiting, { question, resolve }]));
	}

	reply(reply: Reply): void {
		const [first, ...rest] = this.#waiting;
		this.#waiting = rest;
		first?.resolve(reply);
	}

	cancelAll(): void {
		while (this.open) this.reply('no');
	}
}

export const questions = new Questions();

// Generates the JavaScript reference from the doc comments of the package's types, and compares it with the committed pages.

import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import Slugger from 'github-slugger'
import { Application, Converter, ReflectionKind, TSConfigReader, TypeScript as ts } from 'typedoc'
import { MarkdownTheme, MarkdownThemeContext, ModuleRouter } from 'typedoc-plugin-markdown'
import { ROOT, filesIn, linkOn, read } from '../packages/conflux/scripts/markdown.js'
import { GENERATED, MODULES, exists } from './contents.js'

/** @typedef {import('typedoc').DeclarationReflection} DeclarationReflection */
/** @typedef {import('typedoc').Reflection} Reflection */

/** Names each module's file as the manual does. */
class Router extends ModuleRouter {
  /** @param {Reflection} reflection */
  getIdealBaseName(reflection) {
    const page = MODULES.find(({ title }) => title === reflection.name)?.page
    return page ? path.posix.basename(page, '.md') : super.getIdealBaseName(reflection)
  }
}

/**
 * The text of each declaration as its file has it, and the types that it names. TypeDoc's own rendering expands the generic helper types,
 * which makes a signature many lines long.
 *
 * @type {Map<Reflection, { node: ts.Node, text: string, types: () => Reflection[] }>}
 */
const written = new Map()

/** @param {import('typedoc').Context} context @param {Reflection} reflection @param {ts.Node} node */
function noteDeclaration(context, reflection, node) {
  /** @type {Set<ts.Symbol>} */
  const symbols = new Set()
  const visit = (/** @type {ts.Node} */ child) => {
    const name = ts.isTypeReferenceNode(child) ? child.typeName : undefined
    const symbol = name && context.checker.getSymbolAtLocation(name)
    if (symbol) symbols.add(context.resolveAliasedSymbol(symbol))
    child.forEachChild(visit)
  }
  visit(node)
  const { character } = node.getSourceFile().getLineAndCharacterOfPosition(node.getStart())
  const text = node
    .getText()
    .replace(/^(export |declare |default )+/, '')
    .replaceAll(`\n${' '.repeat(character)}`, '\n')
  written.set(reflection, {
    node,
    text,
    types: () => [...symbols].flatMap((symbol) => context.getReflectionFromSymbol(symbol) ?? []),
  })
}

/** Shows each declaration as it is written, without the sections that only repeat it. */
class Theme extends MarkdownTheme {
  /** @param {any} page */
  getRenderContext(page) {
    const context = new MarkdownThemeContext(this, page, this.application.options)
    /** @param {Reflection} model */
    const declaration = (model) => {
      const { text, types } = written.get(model) ?? { text: model.name, types: () => [] }
      const links = types()
        .filter((type) => type !== model && type.parent?.kindOf(ReflectionKind.Module))
        .map((type) => `[${type.name}](${context.urlTo(type)})`)
      return `\`\`\`ts\n${text}\n\`\`\`${links.length > 0 ? `\n\n*Types: ${links.join(', ')}*` : ''}`
    }
    context.partials.signature = (model, { multipleSignatures }) => {
      const comment = model.comment ?? (multipleSignatures ? undefined : model.parent.comment)
      return `${comment ? context.partials.comment(comment) : ''}\n\n${declaration(model)}`
    }
    context.partials.declaration = (model) => {
      const comment =
        model.comment ??
        (model.type?.type === 'reflection' ? model.type.declaration.signatures?.[0].comment : undefined)
      return `${comment ? context.partials.comment(comment) : ''}\n\n${declaration(model)}`
    }
    context.partials.declarationTitle = declaration
    return context
  }
}

/** Shows `export = conflux` as users import it: as a function `conflux`, with the members of its namespace beside it. @param {import('typedoc').ProjectReflection} project */
function flattenMainModule(project) {
  const main = /** @type {DeclarationReflection} */ (project.getChildByName(['conflux']))
  for (const child of main.children?.filter(({ name }) => name === 'export=') ?? []) {
    if (child.kindOf(ReflectionKind.Namespace)) project.mergeReflections(child, main)
    else child.name = 'conflux'
  }
  // TypeDoc has found each type of the namespace twice.
  for (const reference of main.getChildrenByKind(ReflectionKind.Reference))
    project.removeReflection(reference)
  main.children?.sort((a, b) => Number(b.name === 'conflux') - Number(a.name === 'conflux'))
}

/**
 * Returns whether the reference leaves a declaration out: a helper without `export`, which a `.d.ts` file exports nonetheless, or a member
 * that stands at the type from which it is inherited.
 *
 * @param {ts.Declaration} node @param {Reflection} reflection
 */
function isHidden(node, { name, parent }) {
  if (parent?.kindOf(ReflectionKind.Module)) {
    return (
      name !== 'export=' &&
      !ts.isModuleBlock(node.parent) &&
      !(ts.getCombinedModifierFlags(node) & ts.ModifierFlags.Export)
    )
  }
  if (!parent?.kindOf(ReflectionKind.ClassOrInterface)) return false
  return written.get(parent)?.node !== node.parent
}

/** Returns the names of the exports and of their members that have no doc comment. @param {DeclarationReflection} parent @returns {string[]} */
function undocumented(parent) {
  const hasComment =
    parent.comment?.summary.length ||
    parent.signatures?.every((signature) => signature.comment) ||
    (parent.type?.type === 'reflection' &&
      parent.type.declaration.signatures?.every((signature) => signature.comment))
  const members = parent.kindOf([ReflectionKind.Module, ReflectionKind.Interface, ReflectionKind.Class])
    ? (parent.children ?? [])
    : []
  const own = members.filter((member) => !member.inheritedFrom && !member.kindOf(ReflectionKind.Constructor))
  return [...(hasComment ? [] : [parent.getFriendlyFullName()]), ...own.flatMap(undocumented)]
}

/**
 * Returns the pages that TypeDoc wrote, with GitHub's anchors. TypeDoc numbers equal headings in another order, so that its links would lead
 * to the wrong ones.
 *
 * @param {string} folder
 */
function readPages(folder) {
  /** @type {Map<string, string>} */
  const anchors = new Map()
  const pages = MODULES.map(({ file, page }) => {
    const name = path.posix.basename(page)
    const slugger = new Slugger()
    const text = fs.readFileSync(path.join(folder, name), 'utf8').replace(/^#+ Call Signature\n\n/gm, '')
    return {
      file,
      page,
      name,
      text: text.replace(/^(#+) (.*?)(?: \{#(.+)\})?$/gm, (_, level, title, anchor) => {
        anchors.set(`${name}#${anchor}`, slugger.slug(title))
        return `${level} ${title}`
      }),
    }
  })
  return pages.map(({ file, page, name, text }) => ({
    file,
    page,
    text: text.replace(
      /\]\(([\w.-]*)#(.+?)\)/g,
      (_, target, anchor) => `](${target}#${anchors.get(`${target || name}#${anchor}`) ?? anchor})`,
    ),
  }))
}

/**
 * Turns each path of a guide into a link. A doc comment names a guide by its path, which also holds in the installed package.
 *
 * @param {string} page @param {string} text
 */
function linkGuides(page, text) {
  return text.replace(/`(docs\/[\w/-]+\.md)`/g, (code, guide) => {
    // A missing guide still gets a link, so that the check of the links reports it.
    const title = exists(guide) ? /^# (.+)/m.exec(read(guide))?.[1] : undefined
    return linkOn(page, { text: title ?? code, file: guide, hash: '', isImage: false })
  })
}

/** Returns a comment for contributors. The site and the package leave it out. @param {string} file */
const noticeOf = (file) => `<!-- Generated from ${file}. Edit that file, and run \`cargo xtask bless\`. -->`

/** Returns the Markdown of each module by the path of its page, and adds what is wrong to `problems`. @param {string[]} problems */
export async function generateReference(problems) {
  const out = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-reference-'))
  /** @type {import('typedoc').TypeDocOptions & import('typedoc-plugin-markdown').PluginOptions} */
  const options = {
    plugin: ['typedoc-plugin-markdown'],
    entryPoints: MODULES.map(({ file }) => path.join(ROOT, file).replaceAll(path.sep, '/')),
    tsconfig: path.join(ROOT, 'site/tsconfig.reference.json'),
    // The package's own `npm run check` checks the types, with its version of TypeScript.
    skipErrorChecking: true,
    name: 'conflux',
    readme: 'none',
    out,
    theme: 'conflux',
    router: 'conflux',
    logLevel: 'Warn',
    disableSources: true,
    excludeExternals: true,
    excludeInternal: true,
    sort: [],
    groupOrder: [
      'Functions',
      'Classes',
      'Interfaces',
      'Type Aliases',
      'Properties',
      'Methods',
      '*',
      'Helper types',
    ],
    validation: { notExported: false, invalidLink: true },
    hideBreadcrumbs: true,
    hidePageHeader: true,
    parametersFormat: 'none',
    useCustomAnchors: true,
  }
  try {
    const typedoc = await Application.bootstrapWithPlugins(options, [new TSConfigReader()])
    typedoc.renderer.defineTheme('conflux', Theme)
    typedoc.renderer.defineRouter('conflux', Router)
    /** @type {Reflection[]} */
    const hidden = []
    typedoc.converter.on(Converter.EVENT_CREATE_DECLARATION, (context, reflection) => {
      const node = context.getSymbolFromReflection(reflection)?.declarations?.[0]
      if (!node || reflection.kindOf(ReflectionKind.SomeModule)) return
      if (isHidden(node, reflection)) hidden.push(reflection)
      else noteDeclaration(context, reflection, node)
      if (reflection.name === 'default')
        reflection.name = ts.getNameOfDeclaration(node)?.getText() ?? 'default'
    })
    typedoc.converter.on(
      Converter.EVENT_CREATE_SIGNATURE,
      (context, reflection, node) => node && noteDeclaration(context, reflection, node),
    )
    typedoc.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
      for (const reflection of hidden) project.removeReflection(reflection)
      flattenMainModule(project)
    })
    const project = await typedoc.convert()
    if (!project) throw new Error('TypeDoc cannot read the types: see its messages above')
    typedoc.validate(project)
    problems.push(
      ...(project.children ?? [])
        .flatMap(undocumented)
        .map((name) => `${name} has no doc comment: write one in its .d.ts file`),
    )
    await typedoc.generateOutputs(project)
    if (typedoc.logger.hasErrors() || typedoc.logger.hasWarnings())
      problems.push('TypeDoc has printed warnings: see above')
    return new Map(
      readPages(out).map(({ file, page, text }) => [page, `${noticeOf(file)}\n${linkGuides(page, text)}`]),
    )
  } finally {
    fs.rmSync(out, { recursive: true, force: true })
  }
}

/** Adds the committed pages that are out of date to `problems`, and what is wrong with the types. @param {string[]} problems */
export async function checkReference(problems) {
  const reference = await generateReference(problems)
  for (const page of new Set([...reference.keys(), ...filesIn(GENERATED)])) {
    const isCurrent = exists(page) && read(page) === reference.get(page)
    if (!isCurrent) problems.push(`${page} differs from the package's types: run \`cargo xtask bless\``)
  }
}

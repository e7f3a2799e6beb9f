// Sends the queue's mails through the server in SMTP_URL.

import nodemailer from 'nodemailer'

const { SMTP_URL = 'smtp://127.0.0.1:1025', MAIL_FROM = 'jobs@example.com' } = process.env
const transport = nodemailer.createTransport(SMTP_URL)

export const effects = {
  /**
   * Throws if the mail was not accepted. The error is `permanent` if another attempt would not help.
   *
   * @param {import('./app.js').Job} job @param {{ key: string }} attempt `key` is the same for all attempts of an effect
   */
  async mail({ mail: { to, subject, text } }, { key }) {
    // SMTP cannot drop a repeat, but many mailboxes drop one with a known Message-ID.
    const messageId = `<${key}@${MAIL_FROM.split('@')[1]}>`
    try {
      await transport.sendMail({ from: MAIL_FROM, to, subject, text, messageId })
    } catch (error) {
      // A refused login or sender is a mistake in the settings, and must not turn all jobs into dead letters.
      error.permanent = error.responseCode >= 500 && ['RCPT TO', 'DATA'].includes(error.command)
      throw error
    }
  },
}

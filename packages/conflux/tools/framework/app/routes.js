export default [{ index: true, file: 'routes/words.jsx' }]

//! The frames of messages: what a program can send, and what it receives.

use std::borrow::Cow;
use std::fmt;
use std::ops::Index;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use zmesh_zmtp::frames::{MORE, frame_at, frames, header_bytes, put_header};

/// Frames to send. Text and bytes are one frame. Arrays, slices, vectors and tuples of them are
/// several frames, and `()` is none. A request or reply without frames arrives as one empty frame.
pub trait Body {
    #[doc(hidden)]
    fn put(&self, encoder: &mut Encoder<'_>);
}

/// Appends frames to a buffer. Other crates cannot name this type, which seals [`Body`].
#[derive(Default)]
pub struct Encoder<'a> {
    /// Without a buffer, the frames are only measured.
    out: Option<&'a mut BytesMut>,
    /// The offset just past the last frame.
    end: usize,
    /// The position of the last header.
    last: usize,
    count: usize,
}

impl Encoder<'_> {
    #[inline]
    fn put_frame(&mut self, frame: &[u8]) {
        self.last = self.end;
        self.end += header_bytes(frame.len()) + frame.len();
        self.count += 1;
        if let Some(out) = &mut self.out {
            put_header(*out, true, frame.len());
            out.extend_from_slice(frame);
        }
    }
}

/// Appends a message. Returns the number of its frames.
pub(crate) fn encode(message: &impl Body, out: &mut BytesMut) -> usize {
    let mut encoder = Encoder {
        end: out.len(),
        out: Some(out),
        ..Encoder::default()
    };
    message.put(&mut encoder);
    let Encoder { last, count, .. } = encoder;
    if count > 0 {
        out[last] &= !MORE;
    }
    count
}

/// Received frames. `frames[0]` is the first one. A clone shares the bytes.
#[derive(Clone, Default)]
pub struct Frames(Bytes);

impl Frames {
    /// Copies a body.
    pub fn new(body: impl Body) -> Self {
        // Measure first: only a full buffer converts to `Bytes` without a second allocation.
        let mut measure = Encoder::default();
        body.put(&mut measure);
        let mut out = BytesMut::with_capacity(measure.end);
        encode(&body, &mut out);
        Self(out.freeze())
    }

    /// Wraps whole frames with their headers.
    pub(crate) fn encoded(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// The frames, in order.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        frames(&self.0, 0..self.0.len()).map(|(_, body)| &self.0[body])
    }

    /// The frame at this index, if it exists.
    #[inline]
    pub fn get(&self, index: usize) -> Option<&[u8]> {
        self.iter().nth(index)
    }

    /// One frame as text, with U+FFFD for invalid UTF-8. A missing frame is empty.
    pub fn text(&self, index: usize) -> Cow<'_, str> {
        String::from_utf8_lossy(self.at(index))
    }

    /// The number of frames.
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// Whether there is no frame.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Copies the frames.
    pub fn to_vec(&self) -> Vec<Vec<u8>> {
        self.iter().map(<[u8]>::to_vec).collect()
    }

    /// The frame at this index, or an empty slice if it is missing.
    #[inline]
    pub(crate) fn at(&self, index: usize) -> &[u8] {
        self.get(index).unwrap_or_default()
    }

    pub(crate) fn number(&self, index: usize) -> u64 {
        self.text(index).parse().unwrap_or(0)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.len()
    }

    /// Removes the first frame.
    pub(crate) fn take_first(&mut self) -> Bytes {
        frame_at(&self.0, 0).map_or_else(Bytes::new, |frame| {
            self.0.advance(frame.header);
            self.0.split_to(frame.length as usize)
        })
    }

    /// Removes the first `count` frames, and returns them.
    pub(crate) fn take(&mut self, count: usize) -> Self {
        let rest = frames(&self.0, 0..self.0.len()).nth(count);
        let end = rest.map_or(self.0.len(), |(offset, _)| offset);
        Self(self.0.split_to(end))
    }

    /// Drops the first `count` frames, and returns the rest.
    pub(crate) fn skip(mut self, count: usize) -> Self {
        let rest = frames(&self.0, 0..self.0.len()).nth(count);
        let start = rest.map_or(self.0.len(), |(offset, _)| offset);
        self.0.advance(start);
        self
    }
}

impl<'a> IntoIterator for &'a Frames {
    type Item = &'a [u8];
    type IntoIter = FrameIter<'a>;

    fn into_iter(self) -> FrameIter<'a> {
        FrameIter(&self.0)
    }
}

/// The iterator of `for frame in &frames`.
#[derive(Clone, Debug)]
pub struct FrameIter<'a>(&'a [u8]);

impl<'a> Iterator for FrameIter<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let bytes = self.0;
        let (_, body) = frames(self.0, 0..self.0.len()).next()?;
        self.0 = &bytes[body.end..];
        Some(&bytes[body])
    }
}

impl Index<usize> for Frames {
    type Output = [u8];

    /// Panics if there is no such frame.
    #[track_caller]
    fn index(&self, index: usize) -> &[u8] {
        self.get(index).expect("the index is below `len()`")
    }
}

impl PartialEq for Frames {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Frames {}

impl fmt::Debug for Frames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let frames = self.iter().map(|it| self.0.slice_ref(it));
        f.debug_list().entries(frames).finish()
    }
}

/// A published message. It may share a read buffer of 256 KiB with other messages, so copy any data
/// that you keep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message(pub(crate) Frames);

impl Message {
    /// Builds a message from a topic and a body, for testing a subscriber.
    pub fn new(topic: impl AsRef<[u8]>, body: impl Body) -> Self {
        Self(Frames::new((topic.as_ref(), body)))
    }

    /// The first frame.
    #[inline]
    pub fn topic(&self) -> &[u8] {
        self.0.at(0)
    }

    /// The second frame, or an empty slice if there is none.
    #[inline]
    pub fn payload(&self) -> &[u8] {
        self.0.at(1)
    }

    /// All frames, including the topic.
    pub fn frames(&self) -> &Frames {
        &self.0
    }
}

/// The first frame is the topic.
impl From<Frames> for Message {
    fn from(frames: Frames) -> Self {
        Self(frames)
    }
}

impl Body for str {
    #[inline]
    fn put(&self, encoder: &mut Encoder<'_>) {
        encoder.put_frame(self.as_ref());
    }
}

impl Body for String {
    #[inline]
    fn put(&self, encoder: &mut Encoder<'_>) {
        encoder.put_frame(self.as_ref());
    }
}

impl Body for [u8] {
    #[inline]
    fn put(&self, encoder: &mut Encoder<'_>) {
        encoder.put_frame(self.as_ref());
    }
}

impl Body for Vec<u8> {
    #[inline]
    fn put(&self, encoder: &mut Encoder<'_>) {
        encoder.put_frame(self.as_ref());
    }
}

impl Body for Bytes {
    #[inline]
    fn put(&self, encoder: &mut Encoder<'_>) {
        encoder.put_frame(self.as_ref());
    }
}

impl Body for BytesMut {
    fn put(&self, encoder: &mut Encoder<'_>) {
        encoder.put_frame(self.as_ref());
    }
}

impl<const N: usize> Body for [u8; N] {
    fn put(&self, encoder: &mut Encoder<'_>) {
        encoder.put_frame(self.as_ref());
    }
}

impl Body for Frames {
    #[inline]
    fn put(&self, encoder: &mut Encoder<'_>) {
        self.iter().for_each(|it| it.put(encoder));
    }
}

impl<T: Body> Body for [T] {
    fn put(&self, encoder: &mut Encoder<'_>) {
        self.iter().for_each(|it| it.put(encoder));
    }
}

impl<T: Body> Body for Vec<T> {
    fn put(&self, encoder: &mut Encoder<'_>) {
        self.iter().for_each(|it| it.put(encoder));
    }
}

impl<T: Body> Body for Option<T> {
    fn put(&self, encoder: &mut Encoder<'_>) {
        self.iter().for_each(|it| it.put(encoder));
    }
}

impl<T: Body, const N: usize> Body for [T; N] {
    fn put(&self, encoder: &mut Encoder<'_>) {
        self.iter().for_each(|it| it.put(encoder));
    }
}

impl<T: Body + ?Sized> Body for &T {
    fn put(&self, encoder: &mut Encoder<'_>) {
        (**self).put(encoder);
    }
}

impl<T: Body + ?Sized> Body for Box<T> {
    fn put(&self, encoder: &mut Encoder<'_>) {
        (**self).put(encoder);
    }
}

impl<T: Body + ?Sized> Body for Rc<T> {
    fn put(&self, encoder: &mut Encoder<'_>) {
        (**self).put(encoder);
    }
}

impl<T: Body + ?Sized> Body for Arc<T> {
    fn put(&self, encoder: &mut Encoder<'_>) {
        (**self).put(encoder);
    }
}

impl<T: Body + ToOwned + ?Sized> Body for Cow<'_, T> {
    fn put(&self, encoder: &mut Encoder<'_>) {
        (**self).put(encoder);
    }
}

impl<A: Body, B: Body> Body for (A, B) {
    fn put(&self, encoder: &mut Encoder<'_>) {
        self.0.put(encoder);
        self.1.put(encoder);
    }
}

impl<A: Body, B: Body, C: Body> Body for (A, B, C) {
    fn put(&self, encoder: &mut Encoder<'_>) {
        self.0.put(encoder);
        self.1.put(encoder);
        self.2.put(encoder);
    }
}

impl<A: Body, B: Body, C: Body, D: Body> Body for (A, B, C, D) {
    fn put(&self, encoder: &mut Encoder<'_>) {
        self.0.put(encoder);
        self.1.put(encoder);
        self.2.put(encoder);
        self.3.put(encoder);
    }
}

impl Body for () {
    fn put(&self, _: &mut Encoder<'_>) {}
}

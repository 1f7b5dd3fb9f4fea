//! Intel's ISA-L, loaded at run time so that no build needs it.

use std::ffi::{CStr, c_int, c_void};

const MAX_DATA: usize = 8;
const MAX_PARITY: usize = 3;

type Generate = unsafe extern "C" fn(matrix: *mut u8, rows: c_int, columns: c_int);
type Invert = unsafe extern "C" fn(matrix: *mut u8, inverse: *mut u8, size: c_int) -> c_int;
type Expand = unsafe extern "C" fn(columns: c_int, rows: c_int, matrix: *const u8, tables: *mut u8);
type Apply = unsafe extern "C" fn(c_int, c_int, c_int, *const u8, *const *const u8, *const *mut u8);

/// The factors of a matrix, expanded to 32 bytes each.
#[repr(align(64))]
pub struct Tables([u8; 32 * MAX_DATA * MAX_PARITY]);

/// One code of ISA-L.
pub struct Isal {
    data: usize,
    parity: usize,
    /// All fragments in terms of the data fragments, in rows of k factors.
    matrix: [u8; (MAX_DATA + MAX_PARITY) * MAX_DATA],
    invert: Invert,
    expand: Expand,
    apply: Apply,
}

impl Isal {
    /// Returns `None` if the library is not installed.
    pub fn load(data: usize, parity: usize) -> Option<Isal> {
        assert!(data <= MAX_DATA && parity <= MAX_PARITY);
        // SAFETY: the types are those of ISA-L's erasure_code.h, the library is never unloaded, and the matrix has room
        // for the largest code.
        unsafe {
            let library = libc::dlopen(c"libisal.so.2".as_ptr(), libc::RTLD_NOW).as_mut()?;
            let mut find = |name: &CStr| Some(libc::dlsym(library, name.as_ptr())).filter(|found| !found.is_null());
            let generate = std::mem::transmute::<*mut c_void, Generate>(find(c"gf_gen_rs_matrix")?);
            let invert = std::mem::transmute::<*mut c_void, Invert>(find(c"gf_invert_matrix")?);
            let expand = std::mem::transmute::<*mut c_void, Expand>(find(c"ec_init_tables")?);
            let apply = std::mem::transmute::<*mut c_void, Apply>(find(c"ec_encode_data")?);
            let mut matrix = [0; _];
            generate(matrix.as_mut_ptr(), (data + parity) as c_int, data as c_int);
            Some(Isal { data, parity, matrix, invert, expand, apply })
        }
    }

    pub fn encoding_tables(&self) -> Tables {
        self.tables(&self.matrix[self.data * self.data..])
    }

    /// The tables that restore the first p data fragments from all others.
    pub fn decoding_tables(&self) -> Tables {
        let (mut known, mut inverse) = ([0; MAX_DATA * MAX_DATA], [0; MAX_DATA * MAX_DATA]);
        let size = self.data * self.data;
        known[..size].copy_from_slice(&self.matrix[self.parity * self.data..][..size]);
        // SAFETY: both matrices have room for k × k factors.
        assert_eq!(unsafe { (self.invert)(known.as_mut_ptr(), inverse.as_mut_ptr(), self.data as c_int) }, 0);
        self.tables(&inverse)
    }

    fn tables(&self, rows: &[u8]) -> Tables {
        let (rows, mut tables) = (&rows[..self.parity * self.data], Tables([0; _]));
        // SAFETY: there are p rows of k factors, and the tables have room for the largest code.
        unsafe { (self.expand)(self.data as c_int, self.parity as c_int, rows.as_ptr(), tables.0.as_mut_ptr()) };
        tables
    }

    /// Computes p outputs from k inputs.
    pub fn apply(&self, tables: &Tables, inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
        let len = inputs[0].len();
        assert!(inputs.len() == self.data && inputs.iter().all(|input| input.len() == len));
        assert!(outputs.len() == self.parity && outputs.iter().all(|output| output.len() == len));
        let (mut sources, mut targets) = ([std::ptr::null(); MAX_DATA], [std::ptr::null_mut(); MAX_PARITY]);
        sources.iter_mut().zip(inputs).for_each(|(source, input)| *source = input.as_ptr());
        targets.iter_mut().zip(outputs).for_each(|(target, output)| *target = output.as_mut_ptr());
        let (len, data, parity) = (len as c_int, self.data as c_int, self.parity as c_int);
        // SAFETY: the numbers and lengths of the fragments were checked above.
        unsafe { (self.apply)(len, data, parity, tables.0.as_ptr(), sources.as_ptr(), targets.as_ptr()) }
    }
}
